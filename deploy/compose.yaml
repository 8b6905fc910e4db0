# Three machines of eraft on one host, for clients on that host: see docs/deploy/compose.md.
# Start them, and connect to redis://127.0.0.1:6379/0:
#
#   export COMPOSE_FILE=deploy/compose.yaml
#   docker compose up --wait
#
# With ERAFT_MODE=cluster, a new cluster is a Redis Cluster. `--profile monitoring` adds Prometheus and Grafana.
# There is neither TLS nor a password, so the ports are published only at 127.0.0.1.
name: eraft

x-settings: &settings
  ERAFT_MACHINES: m1=m1,m2=m2,m3=m3
  ERAFT_MODE: ${ERAFT_MODE:-}
  ERAFT_NODES: "1"
  ERAFT_INSECURE: "true"

x-machine: &machine
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: unless-stopped
  # A stop transfers leadership and writes the state to disk.
  stop_grace_period: 5m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 16384

services:
  m1:
    <<: *machine
    hostname: m1
    environment:
      <<: *settings
      # Without these, clients are sent to m1:6379, which suits those in this project's network.
      ERAFT_ADVERTISE_CLIENT: 127.0.0.1:6379
      ERAFT_ADVERTISE_HTTP: 127.0.0.1:8379
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:8379:8379"]
    volumes: ["m1:/var/lib/eraft"]

  m2:
    <<: *machine
    hostname: m2
    environment:
      <<: *settings
      ERAFT_ADVERTISE_CLIENT: 127.0.0.1:6380
      ERAFT_ADVERTISE_HTTP: 127.0.0.1:8380
    ports: ["127.0.0.1:6380:6379", "127.0.0.1:8380:8379"]
    volumes: ["m2:/var/lib/eraft"]

  m3:
    <<: *machine
    hostname: m3
    environment:
      <<: *settings
      ERAFT_ADVERTISE_CLIENT: 127.0.0.1:6381
      ERAFT_ADVERTISE_HTTP: 127.0.0.1:8381
    ports: ["127.0.0.1:6381:6379", "127.0.0.1:8381:8379"]
    volumes: ["m3:/var/lib/eraft"]

  prometheus:
    profiles: [monitoring]
    image: docker.io/prom/prometheus:v3.5.0
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro,z
      - ./alerts.yml:/etc/prometheus/alerts.yml:ro,z
      - prometheus:/prometheus

  grafana:
    profiles: [monitoring]
    image: docker.io/grafana/grafana:12.1.0
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/eraft.json
    volumes:
      - ./monitoring/grafana-source.yml:/etc/grafana/provisioning/datasources/eraft.yml:ro,z
      - ./monitoring/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/eraft.yml:ro,z
      - ./grafana.json:/etc/grafana/dashboards/eraft.json:ro,z

volumes:
  m1:
  m2:
  m3:
  prometheus:
