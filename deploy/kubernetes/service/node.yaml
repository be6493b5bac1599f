apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cgs-node
spec:
  serviceName: cgs
  # Two nodes on copies of one disk are two services that refuse each other's clients.
  replicas: 1
  # Otherwise a pod that is not ready would keep its earlier template.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: cgs-node
  template:
    metadata:
      labels:
        app: cgs-node
        # All nodes have it.
        app.kubernetes.io/name: cgs
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      # Nodes that share a machine fail together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app.kubernetes.io/name: cgs
              topologyKey: kubernetes.io/hostname
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise, every new pod would make the node's keys readable by the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: node
          image: cgs
          command: ["cgs", "node", "--config", "/config/node.json"]
          workingDir: /data
          ports:
            - name: https
              containerPort: 8080
            - name: nodes
              containerPort: 8090
            - name: admin
              containerPort: 8081
          # Both are answered from the start of the process on. A node that waits for votes, or for a majority, is alive and not ready.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            timeoutSeconds: 5
            failureThreshold: 6
          # The node keeps serving until the Service has stopped sending it new connections.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: config
              mountPath: /config
              readOnly: true
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: config
          configMap:
            name: node-config
        - name: tmp
          emptyDir:
            medium: Memory
            sizeLimit: 64Mi
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # Only one pod can use the disk, also while another one is being replaced. CSI drivers alone provide this: elsewhere the claim
        # stays pending. ReadWriteOnce lets a second pod on the same machine use the disk.
        accessModes: ["ReadWriteOncePod"]
        resources:
          requests:
            storage: 100Gi
