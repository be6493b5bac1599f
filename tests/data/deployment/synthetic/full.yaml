identities:
  - &owner
    name: data-owner
    tenantId: 00000000-0000-4000-8000-00000000000a
    clientId: 11111111-1111-4000-8000-00000000000b
    tokenIssuer:
      issuerType: FederatedIdentityBasedTokenIssuer
      issuer: { url: "https://login.example", protocol: AzureAD_Federated }
      federatedIdentity:
        name: clean-room
        tenantId: ""
        clientId: ""
        tokenIssuer:
          issuerType: AttestationBasedTokenIssuer
          issuer: { url: "https://issuer.example", protocol: Attested_OIDC }

applications:
  - name: tuner
    startType: Auto
    command: [/bin/train, model.toml, --epochs, "20"]
    environmentVariables: { SEED: "7", TITLE: "Température <38 °C" }
    datasources: { vitals: /data/vitals }
    datasinks: { models: /out }
    runtimeSettings: { resource: { requests: { cpu: 1, memoryInGB: 2.5 } }, ports: [9000] }
    image:
      enforcementPolicy: {}
      executable:
        backingResource:
          id: images.example/tuner@sha256:fc7a2965fb8ca464e96c1816374803096712abaec3f948e00fdef748d81c5b3d
          name: trainer
          provider: { url: images.example, protocol: AzureContainerRegistry }
          type: AzureContainerRegistry
        authenticityReceipt: ""
        documentType: OCI

datasources:
  - name: vitals
    identity: *owner
    type: Volume_ReadOnly
    path: ""
    subdirectory: "2025"
    store:
      id: input
      name: vitals-container
      provider: &storage { url: "https://adastore.blob.example", protocol: Azure_BlobStorage }
      type: Azure_BlobStorage
    protection:
      # {"EncryptionMode":"CPK"}
      configuration: eyJFbmNyeXB0aW9uTW9kZSI6IkNQSyJ9
      proxyMode: Secure
      proxyType: SecureVolume__ReadOnly__Azure__BlobStorage
      encryptionSecrets:
        kek:
          name: wrapping-key
          secret:
            backingResource:
              id: keys
              name: ada-kek
              provider:
                url: https://keys.example
                protocol: AzureKeyVault_SecureKey
                # {"authority":"https://attestation.example"}
                configuration: eyJhdXRob3JpdHkiOiJodHRwczovL2F0dGVzdGF0aW9uLmV4YW1wbGUifQ==
              type: AzureKeyVault
            secretType: Key
        dek:
          name: data-key
          secret:
            backingResource:
              id: secrets
              name: data-key
              provider: { url: "https://secrets.example", protocol: AzureKeyVault_Secret }
              type: AzureKeyVault
            secretType: Key

datasinks:
  - name: models
    identity: *owner
    type: Volume_ReadWrite
    path: ""
    store: { id: output, name: models, provider: *storage, type: Azure_BlobStorage }
    protection:
      # {"EncryptionMode":"SSE"}
      configuration: eyJFbmNyeXB0aW9uTW9kZSI6IlNTRSJ9
      proxyMode: Secure
      proxyType: SecureVolume__ReadWrite__Azure__BlobStorage

network:
  dns: { port: 53, enabled: true }
  tcp: { outbound: { allowedIPs: [{ address: 192.0.2.17, port: 443 }], enabled: true } }
  http:
    inbound:
      enabled: true
      policy:
        proxyMode: Open
        proxyType: API
        privacyPolicy:
          policy:
            backingResource:
              id: inbound-rules
              name: inbound-rules
              provider:
                url: images.example/tuner-policy@sha256:8a6750e733398ea5886f2c223ba20f70936e95bf593c7d8d745a6c82d82308ec
                protocol: AzureContainerRegistry
              type: AzureContainerRegistry
            authenticityReceipt: ""
            documentType: OCI
