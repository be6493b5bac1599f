applications:
  - name: hello
    startType: Auto
    command: []
    environmentVariables: {}
    runtimeSettings: { resource: { requests: { cpu: 0.5, memoryInGB: 1 } }, ports: [] }
    image:
      enforcementPolicy: {}
      executable:
        backingResource:
          id: images.example/hello@sha256:2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824
          name: greeter
          provider: { url: images.example, protocol: AzureContainerRegistry }
          type: AzureContainerRegistry
        authenticityReceipt: ""
        documentType: OCI
datasinks: []
datasources: []
identities: []
