apiVersion: v1
kind: Pod
metadata:
  name: clean-room
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  # A sidecar container (Kubernetes 1.29 and later): it starts before the program, and is stopped when the program has finished. So
  # the pod completes, and the log of the sidecar ends with the pin for the next clean room.
  initContainers:
    - name: cgs-sidecar
      restartPolicy: Always
      image: registry.example.com/cgs-sidecar@sha256:0000000000000000000000000000000000000000000000000000000000000000
      command: ["cgs", "sidecar"]
      # Plain values, since the policy of the pod names them. Whoever controls the cluster can change a ConfigMap.
      env:
        - name: ccrgovEndpoint
          value: https://cgs.example.com:8080
        - name: ccrgovApiPathPrefix
          value: app/contracts/trial
        # base64 -w0 service_cert.pem
        - name: serviceCert
          value: ""
      resources:
        limits:
          # The sidecar decrypts all data, so a lower limit slows reading.
          cpu: "1"
          memory: 512Mi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
  containers:
    # Your program. It asks the sidecar at http://localhost:8300, whose port opens when the service can be reached.
    - name: program
      image: registry.example.com/program@sha256:0000000000000000000000000000000000000000000000000000000000000000
      resources:
        limits:
          cpu: "1"
          memory: 4Gi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
