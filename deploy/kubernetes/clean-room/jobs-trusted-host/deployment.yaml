apiVersion: apps/v1
kind: Deployment
metadata:
  name: runners
spec:
  template:
    spec:
      runtimeClassName: null
      securityContext:
        fsGroup: 65532
      initContainers:
        - name: cgs-sidecar
          env:
            - name: ccrgovTrustedHostKey
              value: /operator/operator.key
          volumeMounts:
            - name: operator
              mountPath: /operator
              readOnly: true
      volumes:
        - name: operator
          secret:
            secretName: operator
            defaultMode: 0440
