apiVersion: v1
kind: Namespace
metadata:
  name: cgs-jobs
  labels:
    # No container is privileged, but only this level admits one without the runtime's seccomp and AppArmor profiles.
    pod-security.kubernetes.io/enforce: privileged
