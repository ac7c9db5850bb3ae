# A three-node Evermind cluster on one machine, at https://127.0.0.1:7601, 7602 and 7603.
#
#   docker compose up --build --detach --wait    build, start, and wait until every node is ready
#   docker compose run --rm keys show            print the API key (show admin-token: the admin token)
#   docker compose run --rm keys show ca.crt > ca.crt
#                                                the CA certificate, for EVERMIND_CA_FILE and curl --cacert
#   docker compose exec n1 evermind licences list --url https://127.0.0.1:7600 --ca-file /keys/tls/ca.crt
#                                                the licences, with n1's own admin token
#   docker compose down                          stop; data and keys stay in their volumes
#   docker compose down --volumes                stop, and delete all data
#
# Three containers survive the loss of a process or a volume, but not of their host. The ports are
# published on loopback only.

x-evermind: &evermind
  image: evermind:local
  # Built once by the `keys` service; never pulled from a registry.
  pull_policy: never
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

x-node: &node
  <<: *evermind
  depends_on:
    keys: { condition: service_completed_successfully }
  restart: unless-stopped
  # A node that is stopped transfers leadership and hands over its open requests, within 10 s.
  stop_grace_period: 15s
  tmpfs: ["/tmp:size=16m,mode=1777,noexec,nosuid,nodev"]
  # The check reads the address from EVERMIND_LISTEN and the CA from EVERMIND_TLS_CA.
  healthcheck:
    test: ["CMD", "/usr/local/bin/evermind", "healthcheck"]
    interval: 5s
    timeout: 3s
    start_period: 30s
    retries: 3

x-settings: &settings
  EVERMIND_DATA_DIR: /data
  EVERMIND_LISTEN: 0.0.0.0:7600
  EVERMIND_PEER_LISTEN: 0.0.0.0:7610
  EVERMIND_INITIAL_CLUSTER: 1=n1:7610,2=n2:7610,3=n3:7610
  EVERMIND_CLUSTER_SECRET_FILE: /keys/secret
  EVERMIND_BOOTSTRAP_API_KEY_FILE: /keys/api-key
  EVERMIND_ADMIN_TOKEN_FILE: /keys/admin-token
  EVERMIND_TLS_CA: /keys/tls/ca.crt
  EVERMIND_LOG_FORMAT: json

services:
  # Creates the cluster secret, the first API key and the admin token once, in a separate volume.
  # Issues new certificates on each start, then exits.
  keys:
    <<: *evermind
    build:
      context: .
      dockerfile: deploy/Dockerfile
    entrypoint: ["/usr/local/bin/evermind-keys"]
    command: ["make"]
    network_mode: none
    healthcheck: { disable: true }
    volumes: ["keys:/keys"]

  n1:
    <<: *node
    command: ["serve"]
    environment:
      <<: *settings
      EVERMIND_NODE_ID: "1"
      # Bootstraps the cluster. Set on one node only; it has no effect once the cluster exists.
      EVERMIND_FOUND: "true"
      EVERMIND_ADVERTISE_PEER: n1:7610
      EVERMIND_ADVERTISE_HTTP: https://127.0.0.1:7601
      EVERMIND_TLS_CERT: /keys/tls/node-1.crt
      EVERMIND_TLS_KEY: /keys/tls/node-1.key
    ports: ["127.0.0.1:7601:7600"]
    volumes: ["n1:/data", "keys:/keys:ro"]

  n2:
    <<: *node
    command: ["serve"]
    environment:
      <<: *settings
      EVERMIND_NODE_ID: "2"
      EVERMIND_ADVERTISE_PEER: n2:7610
      EVERMIND_ADVERTISE_HTTP: https://127.0.0.1:7602
      EVERMIND_TLS_CERT: /keys/tls/node-2.crt
      EVERMIND_TLS_KEY: /keys/tls/node-2.key
    ports: ["127.0.0.1:7602:7600"]
    volumes: ["n2:/data", "keys:/keys:ro"]

  n3:
    <<: *node
    command: ["serve"]
    environment:
      <<: *settings
      EVERMIND_NODE_ID: "3"
      EVERMIND_ADVERTISE_PEER: n3:7610
      EVERMIND_ADVERTISE_HTTP: https://127.0.0.1:7603
      EVERMIND_TLS_CERT: /keys/tls/node-3.crt
      EVERMIND_TLS_KEY: /keys/tls/node-3.key
    ports: ["127.0.0.1:7603:7600"]
    volumes: ["n3:/data", "keys:/keys:ro"]

volumes:
  keys:
  n1:
  n2:
  n3:
