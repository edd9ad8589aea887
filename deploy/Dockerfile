# syntax=docker/dockerfile:1
#
# The two images of Quorate, each one static binary on an empty base:
#
#   export SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
#   docker build -f deploy/Dockerfile --build-arg SOURCE_DATE_EPOCH --target quorate -t quorate:dev .
#   docker build -f deploy/Dockerfile --target quorate-operator -t quorate-operator:dev .
#
# There is no shell, no package and no user database in them. They run as the
# numeric user 65532, and nothing in them needs to be written to. Beside each
# binary is its bill of materials, NAME.cdx.json. SOURCE_DATE_EPOCH is the date that servers say they were
# built on; without it they say that it is unknown, for the build sees no git.

FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
ARG SOURCE_DATE_EPOCH
# An explicit target keeps the flag away from build scripts and procedural
# macros, which cannot be linked statically.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    target="$(rustc --print host-tuple)" \
    && RUSTFLAGS="-C target-feature=+crt-static" \
       cargo build --profile dist --locked --target "$target" -p quorate-server -p quorate-operator -p kubectl-quorate \
    && cargo run --locked -p xtask -- sbom --out /out \
    && cp "target/$target/dist/quorate" "target/$target/dist/quorate-operator" /out/

FROM scratch AS quorate-operator
COPY --from=build /out/quorate-operator /quorate-operator
COPY --from=build /out/quorate-operator.cdx.json /quorate-operator.cdx.json
USER 65532:65532
ENTRYPOINT ["/quorate-operator"]

FROM scratch AS quorate
COPY --from=build /out/quorate /quorate
COPY --from=build /out/quorate.cdx.json /quorate.cdx.json
USER 65532:65532
ENTRYPOINT ["/quorate"]
