# Three servers with the variables and paths of the official ZooKeeper image. See docs/replace-image.md.
#
#   REGISTRY=registry.example.com/zookeeper docker compose -f examples/compose.yaml up
x-server: &server
  image: ${REGISTRY:?set REGISTRY to the registry with the images}/quorate-for-official:0.2.0
  restart: unless-stopped
  healthcheck:
    test: [CMD, zkServer.sh, status]
    interval: 5s

x-members: &members server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181

services:
  zoo1:
    <<: *server
    hostname: zoo1
    ports: ["127.0.0.1:2181:2181"]
    environment: {ZOO_MY_ID: 1, ZOO_SERVERS: *members}
    volumes: ["data1:/data", "log1:/datalog"]
  zoo2:
    <<: *server
    hostname: zoo2
    ports: ["127.0.0.1:2182:2181"]
    environment: {ZOO_MY_ID: 2, ZOO_SERVERS: *members}
    volumes: ["data2:/data", "log2:/datalog"]
  zoo3:
    <<: *server
    hostname: zoo3
    ports: ["127.0.0.1:2183:2181"]
    environment: {ZOO_MY_ID: 3, ZOO_SERVERS: *members}
    volumes: ["data3:/data", "log3:/datalog"]

volumes: {data1: {}, data2: {}, data3: {}, log1: {}, log2: {}, log3: {}}
