# The images of Quorate. The build needs BuildKit, which is the default since Docker 23, and compiles for some minutes.
#
#   docker build -t quorate .
#   docker build -t quorate-operator --target quorate-operator .
#   docker build -t quorate-for-official --target quorate-for-official .    # or -bitnami, or -confluent
#
# The first two are one static binary on an empty base. They have no shell, no packages and no user database, and run as
# the numeric user 65532. Beside each binary is its bill of materials, NAME.cdx.json. The build sees no Git history, so
# servers report a build date only with `--build-arg SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)`.
#
# `./run images` writes the same images without Docker, from xtask/src/image.rs and xtask/src/drop_in.rs.
# `./run docker-test` compares them.

FROM rust:1.95.0-bookworm AS source
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo run --locked -p xtask -- sbom --out /out
# A release selects these three packages, which decides the features of their dependencies and so the bill of materials.
ENV BUILD_FLAGS="--locked --profile dist --config .cargo/static.toml -p quorate-server -p quorate-operator -p kubectl-quorate"

FROM source AS build-operator
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    target="$(rustc --print host-tuple)" \
    && cargo build $BUILD_FLAGS --target "$target" --bin quorate-operator \
    && cp "target/$target/dist/quorate-operator" /out/

FROM scratch AS quorate-operator
COPY --from=build-operator /out/quorate-operator /out/quorate-operator.cdx.json /
USER 65532:65532
WORKDIR /
ENTRYPOINT ["/quorate-operator"]

FROM source AS build-server
ARG SOURCE_DATE_EPOCH
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    target="$(rustc --print host-tuple)" \
    && cargo build $BUILD_FLAGS --target "$target" --bin quorate \
    && cp "target/$target/dist/quorate" /out/
# A new Docker volume gets the owner of the directory that it is mounted on.
RUN install -d -o 65532 -g 65532 /files/data /files/quorate-dev \
    && install -d -m 1777 /files/tmp \
    && install -D -m 644 deploy/image/zoo.cfg /files/conf/zoo.cfg

FROM build-server AS build-drop-ins
RUN apt-get update && apt-get install --yes --no-install-recommends mmdebstrap
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo run --locked -p xtask -- drop-in-files --server /out/quorate --out /drop-in \
        --apt-sources /etc/apt/sources.list.d/debian.sources

FROM scratch AS quorate-for-official
COPY --from=build-drop-ins /drop-in/quorate-for-official /
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin QUORATE_APACHE_LOG_LINES=true \
    ZOO_CONF_DIR=/conf ZOOCFGDIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs \
    ZOO_TICK_TIME=2000 ZOO_INIT_LIMIT=5 ZOO_SYNC_LIMIT=2 ZOO_AUTOPURGE_PURGEINTERVAL=0 ZOO_AUTOPURGE_SNAPRETAINCOUNT=3 \
    ZOO_MAX_CLIENT_CNXNS=60 ZOO_STANDALONE_ENABLED=true ZOO_ADMINSERVER_ENABLED=true
WORKDIR /apache-zookeeper-bin
VOLUME /data /datalog /logs
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]

FROM scratch AS quorate-for-bitnami
COPY --from=build-drop-ins /drop-in/quorate-for-bitnami /
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin QUORATE_APACHE_LOG_LINES=true \
    HOME=/ ZOOCFGDIR=/opt/bitnami/zookeeper/conf BITNAMI_APP_NAME=zookeeper
USER 1001
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["/opt/bitnami/scripts/zookeeper/entrypoint.sh"]
CMD ["/opt/bitnami/scripts/zookeeper/run.sh"]

FROM scratch AS quorate-for-confluent
COPY --from=build-drop-ins /drop-in/quorate-for-confluent /
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin QUORATE_APACHE_LOG_LINES=true \
    ZOOCFGDIR=/etc/kafka ZOOCFG=zookeeper.properties COMPONENT=zookeeper
USER 1000:1000
WORKDIR /home/appuser
VOLUME /etc/zookeeper/secrets /var/lib/zookeeper/data /var/lib/zookeeper/log
EXPOSE 2181 2888 3888
CMD ["/etc/confluent/docker/run"]

FROM scratch AS quorate
COPY --from=build-server /out/quorate /out/quorate.cdx.json /
COPY --from=build-server /files /
ENV QUORATE_DEV_ALL_INTERFACES=true
USER 65532:65532
WORKDIR /
VOLUME /data
EXPOSE 2181 2888 3888 8080
# The start period covers the loading of a large data set.
HEALTHCHECK --interval=5s --timeout=10s --start-period=10m CMD ["/quorate", "container", "health"]
ENTRYPOINT ["/quorate"]
CMD ["serve", "/conf/zoo.cfg"]
