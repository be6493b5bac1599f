# Two hospitals allow a clean room to process their joint data.
# To find the member IDs, run `cgs member list --output json`.
cgs: 1
members:
  ada: 14797d0d98dd9040078d20b8815104e9d27cc66607867447a1979cd5a9a8cf02
  birch: 8ff380963b483ce168113cd845485b06b34b59c31fc6712b6e58feee2b93a40b
contracts:
  sepsis-2027:
    file: sepsis-2027.md
    party: [ada, birch]
    until: 2027-12-31
    limit: ["secret ada/vitals: 20", "tokens: 1 an hour"]
    budget: ["privacy of vitals: 8; warning at 80%; protects ada"]
    # Ask who hosts the nodes. Here Ada does, so she reads a result only after Birch has approved it.
    reviewer: [ada, birch]
    first-reviewer: [birch]
    recipient: [ada, birch]
    # The host data in this policy is a placeholder that admits no workload.
    # Replace it with the SHA-256 hash of your container policy.
    policy: sepsis-2027-policy.json
    option: [logging]
documents:
  vitals-1.2.0: {contract: sepsis-2027, file: vitals.odcs.yaml}
service: {recovery-threshold: 2}
