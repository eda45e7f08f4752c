# Metrics, health and the status page.
apiVersion: v1
kind: Service
metadata:
  name: outboxd
  labels: {app.kubernetes.io/name: outboxd}
spec:
  clusterIP: None
  # Keep unready pods reachable: that is when their metrics and status matter most.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: outboxd}
  ports:
    - name: http
      port: 8080
      targetPort: http
