# syntax=docker/dockerfile:1
#
# The two images of Quorate, each one static binary on an empty base:
#
#   docker build -t quorate .
#   docker build -t quorate-operator --target quorate-operator .
#
# They have no shell, no packages and no user database, and run as the numeric user 65532. Beside each binary is its bill
# of materials, NAME.cdx.json. The build sees no Git history, so servers report a build date only with
# `--build-arg SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)`.

FROM rust:1.95.0-bookworm AS source
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo run --locked -p xtask -- sbom --out /out

FROM source AS build-operator
# A release selects these three packages, which decides the features of their dependencies and so the bill of materials.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    target="$(rustc --print host-tuple)" \
    && cargo build --locked --profile dist --config .cargo/static.toml --target "$target" --bin quorate-operator \
        -p quorate-server -p quorate-operator -p kubectl-quorate \
    && cp "target/$target/dist/quorate-operator" /out/

FROM scratch AS quorate-operator
COPY --from=build-operator /out/quorate-operator /out/quorate-operator.cdx.json /
USER 65532:65532
ENTRYPOINT ["/quorate-operator"]

FROM source AS build-server
ARG SOURCE_DATE_EPOCH
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    target="$(rustc --print host-tuple)" \
    && cargo build --locked --profile dist --config .cargo/static.toml --target "$target" -p quorate-server \
    && cp "target/$target/dist/quorate" /out/ \
    && mkdir /out/data

FROM scratch AS quorate
COPY --from=build-server /out/quorate /out/quorate.cdx.json /
# A new Docker volume gets the owner of the directory that it is mounted on.
COPY --from=build-server --chown=65532:65532 /out/data /data
USER 65532:65532
ENTRYPOINT ["/quorate"]
