# The job runner beside the sidecar, in a Kata guest on SEV-SNP. Set the sidecar's image and settings in ../base.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kata
patches:
  - path: pod.yaml
