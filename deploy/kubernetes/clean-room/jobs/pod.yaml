apiVersion: v1
kind: Pod
metadata:
  name: clean-room
spec:
  # A restarted runner continues an interrupted run without counting it again.
  restartPolicy: OnFailure
  initContainers:
    - name: cgs-sidecar
      env:
        # The folder of encrypted inputs. Remove this variable if every grant specifies its owner's storage.
        - name: ccrgovDataUrl
          value: https://files.example.com/inputs/
  containers:
    - name: program
      image: registry.example.com/cgs-jobs@sha256:0000000000000000000000000000000000000000000000000000000000000000
      resources:
        limits:
          cpu: "2"
          # This must cover a job's inputs, its memory limit, its scratch space and its output together.
          memory: 8Gi
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
        # The runtime's default profiles forbid the user namespaces and mounts from which the runner builds its sandbox.
        # The runner applies its own seccomp filter to each script.
        seccompProfile:
          type: Unconfined
        appArmorProfile:
          type: Unconfined
      volumeMounts:
        - name: work
          mountPath: /data
  volumes:
    # The decrypted inputs are written here, so the volume must stay in the guest's memory.
    - name: work
      emptyDir:
        medium: Memory
