# A cluster of three shards with a replica each:
#   SHOAL_PASSWORD=... SHOAL_CLUSTER_SECRET=... docker compose -f packaging/compose.yaml up --wait
# Build the image first, see docs/install.md.
name: shoal

x-node: &node
  image: ${SHOAL_IMAGE:-shoal}
  pull_policy: never
  command: >-
    --cluster-enabled yes --cluster-seeds shoal --cluster-shards 3 --cluster-replicas 1 --cluster-node-timeout 5000
    --cluster-share-users-and-functions yes --appendonly yes --maxmemory 75% --router-port 6380 --http-port 9121
    --http-bind "*" "-::*"
  environment:
    SHOAL_PASSWORD: ${SHOAL_PASSWORD:?the password for clients}
    SHOAL_CLUSTER_SECRET: ${SHOAL_CLUSTER_SECRET:?the secret that nodes share}
    REDISCLI_AUTH: ${SHOAL_PASSWORD}
  networks:
    default:
      # One name for all nodes.
      aliases: [shoal]
  healthcheck:
    # The image has no curl.
    test: [CMD, bash, -c, 'exec 3<> /dev/tcp/127.0.0.1/9121 && printf "GET /ready HTTP/1.0\r\n\r\n" >&3 && grep -q "^HTTP/1.. 200" <&3']
    interval: 2s
    start_period: 1m
  mem_limit: 1g
  restart: unless-stopped
  stop_grace_period: 1m

services:
  node-1:
    <<: *node
    volumes: ["node-1:/var/lib/shoal"]
    # The router, so that clients on the host need not reach the other containers, and the page with charts.
    ports: ["127.0.0.1:6379:6380", "127.0.0.1:9121:9121"]
  node-2:
    <<: *node
    volumes: ["node-2:/var/lib/shoal"]
  node-3:
    <<: *node
    volumes: ["node-3:/var/lib/shoal"]
  node-4:
    <<: *node
    volumes: ["node-4:/var/lib/shoal"]
  node-5:
    <<: *node
    volumes: ["node-5:/var/lib/shoal"]
  node-6:
    <<: *node
    volumes: ["node-6:/var/lib/shoal"]

volumes:
  node-1:
  node-2:
  node-3:
  node-4:
  node-5:
  node-6:
