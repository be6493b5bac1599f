apiVersion: v1
kind: Pod
metadata:
  name: clean-room
  annotations:
    # gzip --stdout initdata.toml | base64 --wrap 0
    io.katacontainers.config.hypervisor.cc_init_data: ""
spec:
  runtimeClassName: kata-qemu-snp
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    # The layers may be encrypted, with a key that the contract has. The program fetches other resources at
    # http://127.0.0.1:8006/cdh/resource/trial/TYPE/TAG.
    - name: program
      image: registry.example.com/program@sha256:0000000000000000000000000000000000000000000000000000000000000000
      env:
        # The guest replaces a sealed secret by the secret before the program starts.
        - name: DATABASE
          value: sealed.HEADER.PAYLOAD.SIGNATURE
      resources:
        limits:
          cpu: "1"
          memory: 4Gi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop: [ALL]
