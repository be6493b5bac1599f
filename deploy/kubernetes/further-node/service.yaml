# This node's own address. The members also need it while the node is not ready, for example to confirm a restart.
apiVersion: v1
kind: Service
metadata:
  name: cgs-second
spec:
  type: LoadBalancer
  selector:
    app: cgs-second-node
  publishNotReadyAddresses: true
  ports:
    - name: https
      port: 8080
      targetPort: https
---
# For the other nodes. They know each other's keys.
apiVersion: v1
kind: Service
metadata:
  name: cgs-second-node
spec:
  selector:
    app: cgs-second-node
  publishNotReadyAddresses: true
  ports:
    - name: nodes
      port: 8090
      targetPort: nodes
