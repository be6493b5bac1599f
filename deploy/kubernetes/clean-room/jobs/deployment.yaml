apiVersion: apps/v1
kind: Deployment
metadata:
  name: runners
spec:
  # `replicas` is left out, so that applying this file again does not undo `kubectl scale`.
  selector:
    matchLabels:
      app.kubernetes.io/name: cgs-jobs
  # An update must also succeed in a cluster that has no room for an additional runner.
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cgs-jobs
      annotations:
        # Without this parameter, the guest gives the sidecar no evidence.
        io.katacontainers.config.hypervisor.kernel_params: agent.guest_components_rest_api=all
    spec:
      runtimeClassName: kata-qemu-snp
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A runner finishes its run before it exits. This covers a job's default time limit, its inputs and its output.
      terminationGracePeriodSeconds: 900
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      # Kubernetes stops a sidecar container only after the runner has exited.
      initContainers:
        - name: cgs-sidecar
          restartPolicy: Always
          image: registry.example.com/cgs-sidecar@sha256:0000000000000000000000000000000000000000000000000000000000000000
          command: ["cgs", "sidecar"]
          # These are plain values, so that the pod's policy covers them.
          env:
            - name: ccrgovEndpoint
              value: https://cgs.example.com:8080
            - name: ccrgovApiPathPrefix
              value: app/contracts/study
            # base64 -w0 service_cert.pem
            - name: serviceCert
              value: ""
            # The folder of encrypted inputs. Remove this variable if every grant specifies its owner's storage.
            - name: ccrgovDataUrl
              value: https://files.example.com/inputs/
          resources:
            # The sidecar is busy only while the runner waits for it.
            requests:
              cpu: 100m
            limits:
              cpu: "1"
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
      containers:
        - name: runner
          image: registry.example.com/cgs-jobs@sha256:0000000000000000000000000000000000000000000000000000000000000000
          args: ["--ready-port", "8301"]
          env:
            - name: CGS_JOBS_MEMORY_LIMIT
              valueFrom:
                resourceFieldRef:
                  resource: limits.memory
          ports:
            - name: ready
              containerPort: 8301
          readinessProbe:
            tcpSocket:
              port: ready
            periodSeconds: 5
          # A pod that is deleted while it starts must not get SIGTERM before Python has installed its handler.
          lifecycle:
            preStop:
              sleep:
                seconds: 3
          resources:
            limits:
              cpu: "2"
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
            # The runtime's default profiles forbid the user namespaces and mounts from which the runner builds its
            # sandbox. The runner applies its own seccomp filter to each script.
            seccompProfile:
              type: Unconfined
            appArmorProfile:
              type: Unconfined
          volumeMounts:
            - name: work
              mountPath: /data
      volumes:
        # The decrypted inputs are written here, so the volume must stay in memory. It counts against the runner's limit.
        - name: work
          emptyDir:
            medium: Memory
