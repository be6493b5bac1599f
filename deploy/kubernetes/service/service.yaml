# The service's address, which leads to any node that is ready. TLS must terminate at the node.
apiVersion: v1
kind: Service
metadata:
  name: cgs
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: cgs
  ports:
    - name: https
      port: 8080
      targetPort: https
---
# This node's own address. The members also need it while the node is not ready, for example to confirm a restart.
apiVersion: v1
kind: Service
metadata:
  name: cgs-first
spec:
  type: LoadBalancer
  selector:
    app: cgs-node
  publishNotReadyAddresses: true
  ports:
    - name: https
      port: 8080
      targetPort: https
---
# For further nodes of the service. They know each other's keys.
apiVersion: v1
kind: Service
metadata:
  name: cgs-node
spec:
  selector:
    app: cgs-node
  publishNotReadyAddresses: true
  ports:
    - name: nodes
      port: 8090
      targetPort: nodes
