#!/usr/bin/env python3
"""Verifies COSE receipts (*.cose in a folder) with CCF's package and scitt-cose, against a service certificate."""

import argparse
import sys
from pathlib import Path

import cbor2
import ccf.cose
import scitt_cose
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import load_pem_x509_certificate


def claims_of(receipt):
    """The claims digest, an input of both packages; 32 zero bytes without claims."""
    proofs = cbor2.loads(receipt).value[1][396][-1]
    return cbor2.loads(proofs[0])[1][2]


def accepted_by(receipt, key, claims):
    """The packages that accept the receipt."""
    takers = []
    try:
        ccf.cose.verify_receipt(receipt, key, claims)
        takers.append("ccf")
    except Exception:  # the package raises what the libraries below it raise
        pass
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    if scitt_cose.verify_receipt(receipt, leaf_entry_hex=claims.hex(), log_public_key_pem=pem).ok:
        takers.append("scitt-cose")
    return takers


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("receipts", metavar="DIR")
    parser.add_argument("--service-cert", metavar="PEM", required=True)
    args = parser.parse_args()
    key = load_pem_x509_certificate(Path(args.service_cert).read_bytes()).public_key()
    packages = ["ccf", "scitt-cose"]
    files = sorted(Path(args.receipts).glob("*.cose"))
    if not files:
        sys.exit(f"no COSE receipts in {args.receipts}")
    for path in files:
        receipt = path.read_bytes()
        claims = claims_of(receipt)
        if accepted_by(receipt, key, claims) != packages:
            sys.exit(f"{path.name} is taken by {accepted_by(receipt, key, claims)} only")
        changed = bytearray(receipt)
        changed[-1] ^= 1
        if accepted_by(bytes(changed), key, claims) or accepted_by(receipt, key, bytes([1]) + claims[1:]):
            sys.exit(f"{path.name} is taken after a change, too")
    print(f"{len(files)} COSE receipts verify with {' and '.join(packages)}")


if __name__ == "__main__":
    main()
