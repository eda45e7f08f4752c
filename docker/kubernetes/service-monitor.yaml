# For clusters with the Prometheus Operator: kubectl apply -f docker/kubernetes/service-monitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: outboxd
  labels: {app.kubernetes.io/name: outboxd}
spec:
  # The alert rules expect job="outboxd".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: outboxd}
  endpoints:
    - port: http
      interval: 10s
