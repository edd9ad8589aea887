# Three servers, built from this checkout. Needs Docker Compose 2.23.1 or newer. The first start compiles for some minutes.
#
#   head -c 32 /dev/urandom | base64 > examples/compose.secret
#   docker compose -f examples/compose.yaml up --wait
#   docker compose -f examples/compose.yaml exec quorate-1 /quorate ensemble
#
# Clients on this machine connect to 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183. The page is http://127.0.0.1:8081/ui.
name: quorate

x-server: &server
  build: ..
  # The server id is the number at the end of QUORATE_POD_NAME, plus the base.
  command: [serve, /conf/ensemble.cfg, --id-base, "0"]
  # Not at the image's /conf/zoo.cfg: without the mount, that file would start three independent servers.
  configs: [{source: zoo.cfg, target: /conf/ensemble.cfg}]
  secrets: [quorate]
  restart: unless-stopped
  # Unlike the image's check, this one needs a quorum, so that `--wait` waits for it.
  healthcheck:
    test: [CMD, /quorate, container, status, /conf/ensemble.cfg]
    interval: 5s

services:
  quorate-1:
    <<: *server
    environment: {QUORATE_POD_NAME: quorate-1}
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8081:8080"]
    volumes: ["quorate-1:/data"]
  quorate-2:
    <<: *server
    environment: {QUORATE_POD_NAME: quorate-2}
    ports: ["127.0.0.1:2182:2181", "127.0.0.1:8082:8080"]
    volumes: ["quorate-2:/data"]
  quorate-3:
    <<: *server
    environment: {QUORATE_POD_NAME: quorate-3}
    ports: ["127.0.0.1:2183:2181", "127.0.0.1:8083:8080"]
    volumes: ["quorate-3:/data"]

configs:
  zoo.cfg:
    content: |
      dataDir=/data
      clientPort=2181
      tickTime=2000
      initLimit=10
      syncLimit=5
      autopurge.purgeInterval=1
      quorate.secretFile=/run/secrets/quorate
      server.1=quorate-1:2888:3888
      server.2=quorate-2:2888:3888
      server.3=quorate-3:2888:3888
      quorate.page.url.1=http://127.0.0.1:8081/ui
      quorate.page.url.2=http://127.0.0.1:8082/ui
      quorate.page.url.3=http://127.0.0.1:8083/ui

# The servers admit each other by this secret. The file must be readable for their user, 65532.
secrets:
  quorate: {file: compose.secret}

volumes: {quorate-1: {}, quorate-2: {}, quorate-3: {}}
