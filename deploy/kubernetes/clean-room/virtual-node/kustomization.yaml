# A pod on a virtual node of AKS, which runs it as a confidential container group. `az confcom` adds the annotation with its
# container policy to the built pod.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  # Container groups wait until init containers have ended, so the sidecar is a container like the others there. It goes on after
  # the program has finished: delete the pod then.
  - target:
      kind: Pod
    patch: |-
      # The container that obtains evidence is privileged, and runs as root.
      - op: remove
        path: /spec/securityContext
      - op: move
        from: /spec/initContainers/0
        path: /spec/containers/1
      - op: remove
        path: /spec/containers/1/restartPolicy
      - op: remove
        path: /spec/initContainers
      # Azure replaces this value by the address of the service that has the certificates of the processor.
      - op: add
        path: /spec/containers/1/env/-
        value:
          name: THIM_ENDPOINT
          value: "===VIRTUALNODE2.CC.THIM.ENDPOINT==="
  - path: pod.yaml
