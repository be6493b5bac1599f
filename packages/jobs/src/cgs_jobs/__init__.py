"""The cgs job runner: a clean room workload that runs approved scripts in a sandbox."""
