# For the profile `monitoring` of compose.yaml.
apiVersion: 1
providers:
  - name: eraft
    options:
      path: /etc/grafana/dashboards
