- image: policies/ccr-governance-opa-policy
  digest: sha256:88b19786bac84be2543c7cf1f6da054256273414f27105f09bb0c8443b2b77b2
- image: code-launcher
  digest: sha256:318baa736c26f5a9ecf585da360eb9134e8ac566767ad31128844cdaec26e237
  policyDocument: code-launcher-policy
  policyDocumentDigest: sha256:e41f9a8da619f02a75b905f3c3bdbdfb6db3d6dc47b71f85f0790c150edb8fdc
- image: identity
  digest: sha256:0b196bf525f5f9e2a8d86bea9888064b15247d360b8be055c1cbfdf0b40bcf58
  policyDocument: identity-policy
  policyDocumentDigest: sha256:b27dbcc80629e4b0752caecb8f44f95547417005ebc1048a597d208c607550e9
- image: ccr-proxy-ext-processor
  digest: sha256:97a0a859003acd0a975306cd79fe38fca9a6954befd793f1785bdd15f5a12898
  policyDocument: ccr-proxy-ext-processor-policy
  policyDocumentDigest: sha256:23a8ba50f85a706142adadc267a304eeff52b978b45a41093a438f9ce795e6fd
- image: ccr-proxy
  digest: sha256:4f3cab6c3a8ad78cf640c064f5d5f9a5699083e0063bdd8b60bdb5a72bb849e6
  policyDocument: ccr-proxy-policy
  policyDocumentDigest: sha256:2a98c4a7d6317dd2baa79fba8132f7b945bf9d131aeb1cc664cacd07d6d65922
- image: blobfuse-launcher
  digest: sha256:b9d340833478d2bcc89c65c0cf0b3de5004928588e50e36638f0bd2677d75b7e
  policyDocument: blobfuse-launcher-policy
  policyDocumentDigest: sha256:8d7f858af0f8b55d64051691f048535cc04a86518a8757ab5747557ff5d1b7ba
- image: otel-collector
  digest: sha256:f3933074b2623b9e9ace2b1afcf719f9b6d9df343825fdb4369c009b69d85222
  policyDocument: otel-collector-policy
  policyDocumentDigest: sha256:8e11b4be233e51e1e098536043ba1419c277b49be7e7a089407d64c29cdba484
- image: ccr-governance
  digest: sha256:2225715b1f602ae761a707cfd1605d219ac6b77e777743ff572549fec2c27632
  policyDocument: ccr-governance-policy
  policyDocumentDigest: sha256:45efe02e620152c7cf3af4f17b3dbd6228a5ba0e4e05fbc0d978dc1e6eaf9f7a
- image: skr
  digest: sha256:a641bf1954b7b9afabca34a2e33369400c102268334980442ac3b1abcb7877f6
  policyDocument: skr-policy
  policyDocumentDigest: sha256:dfda1c3b0fc552f15ca00bcf734c8aa9c0a79e57aa0394b386477f3453e030fc
- image: ccr-secrets
  digest: sha256:9c4eef5b40d3d59c079fb53fea36875980d9514a8b6584bd7a92bce225d6e393
  policyDocument: ccr-secrets-policy
  policyDocumentDigest: sha256:dcde9d95121321065ab985402bc9d9e6d2a11efd574196f8d83c6afa435ca13a
- image: ccr-init
  digest: sha256:6a1396876c7870bcec0923d0a6a312ccce03c6e738c355bebd7acfeb6874e7e5
  policyDocument: ccr-init-policy
  policyDocumentDigest: sha256:b182e831d74fe22ab1ebdd9b19787bddfb2f2f24532418f91f8d02420a65f9fb
