// ---------------------------------------------------------------------------------------------------------------------
// Keys that the service holds for clean rooms
//
// The members decide that there is a key, and when it is replaced. The service makes the key itself when a member asks
// for it, and nobody sees it. The number of the request tells the service whether it has made the current one.
// ---------------------------------------------------------------------------------------------------------------------

// ---- The issuer of identity tokens, and signatures on behalf of the service ----

const enableOidcIssuer = enablementOf("oidc_issuer");
const rotateOidcSigningKey = rotationOf("oidc_issuer");
const enableSigning = enablementOf("signing");
const rotateSigningKey = rotationOf("signing");

// The name under which the tokens of the service are issued.
const setOidcIssuerUrl = {
  validate(args) {
    checkType(args.issuer_url, "string", "issuer_url");
  },
  apply(args) {
    writeText("oidc_issuer", "issuerUrl", args.issuer_url);
  },
};

// How long a token may be valid. Where nothing was voted the service allows an hour. A replaced key stays published until
// its last token has ended, so a day is the most.
const setOidcTokenLifetime = {
  validate(args) {
    checkType(args.maximum_seconds, "integer", "maximum_seconds");
    checkBounds(args.maximum_seconds, 60, 86400, "maximum_seconds");
  },
  apply(args) {
    writeText("oidc_issuer", "maximumTokenLifetime", String(args.maximum_seconds));
  },
};

// How tokens are signed where nobody asks for the other way (RFC 7518). Where nothing was voted that is RS256. AWS and
// Google take nothing else, and Microsoft supports nothing else.
const setOidcTokenAlgorithm = {
  validate(args) {
    checkType(args.algorithm, "string", "algorithm");
    checkChoice(args.algorithm, ["PS256", "RS256"], "algorithm");
  },
  apply(args) {
    writeText("oidc_issuer", "tokenAlgorithm", args.algorithm);
  },
};

// How long a new key is published before it signs, so that everybody who trusts the tokens has it by then. Where nothing
// was voted it signs at once.
const setOidcKeyWaitingTime = {
  validate(args) {
    checkType(args.seconds, "integer", "seconds");
    checkBounds(args.seconds, 0, 2592000, "seconds");
  },
  apply(args) {
    writeText("oidc_issuer", "keyWaitingTime", String(args.seconds));
  },
};

// The contracts whose clean rooms can get tokens with a subject, each with its replacements. Where nothing was voted,
// that is the contract that uses the subject first.
const setTokenSubject = {
  validate(args) {
    checkType(args.subject, "string", "subject");
    checkType(args.contracts, "array", "contracts");
    args.contracts.forEach((contract, at) => checkType(contract, "string", `contracts[${at}]`));
  },
  apply(args) {
    args.contracts.forEach((contract) => checkAccepted(contract, "a token subject"));
    writeRecord("token_subjects", args.subject, args.contracts);
  },
};

// A key is enabled once, under a name (kid) that the names of all its successors begin with.
function enablementOf(table) {
  return {
    validate(args) {
      checkType(args.kid, "string", "kid");
    },
    apply(args) {
      if (!hasRecord(table, "enabled")) {
        writeText(table, "enabled", "true");
        writeText(table, "generateSigningKeyRequestId", "1");
        writeText(table, "generateSigningKeyKid", args.kid);
      }
    },
  };
}

// Another key is asked for. Where none was enabled this does nothing.
function rotationOf(table) {
  return {
    validate() {},
    apply() {
      const request = readRecord(table, "generateSigningKeyRequestId");
      if (request !== undefined) {
        writeText(table, "generateSigningKeyRequestId", String(request + 1));
      }
    },
  };
}

// As a rotation, and neither the earlier keys nor their tokens are trusted any more.
const replaceCompromisedOidcSigningKey = {
  validate() {},
  apply() {
    rotateOidcSigningKey.apply();
    const request = readRecord("oidc_issuer", "generateSigningKeyRequestId");
    if (request !== undefined) {
      writeText("oidc_issuer", "compromisedBefore", String(request));
    }
  },
};

// ---- The certificate authority of a contract ----

const enableCa = {
  validate(args) {
    checkType(args.contractId, "string", "contractId");
    checkAccepted(args.contractId, "Enabling the CA");
  },
  apply(args) {
    if (readRecord("ca", args.contractId)?.enabled !== "true") {
      writeRecord("ca", args.contractId, { enabled: "true", requestId: "1" });
    }
  },
};

const rotateCaSigningKey = {
  validate(args) {
    checkType(args.contractId, "string", "contractId");
    checkAccepted(args.contractId, "Enabling the CA");
    enabledCa(args.contractId);
  },
  apply(args) {
    const ca = enabledCa(args.contractId);
    writeRecord("ca", args.contractId, { ...ca, requestId: String(Number(ca.requestId) + 1) });
  },
};

// As above, and no certificate of the earlier authorities is trusted any more. Without this, an earlier one counts until its
// last certificate has expired.
const replaceCompromisedCaSigningKey = {
  validate: rotateCaSigningKey.validate,
  apply(args) {
    rotateCaSigningKey.apply(args);
    const ca = enabledCa(args.contractId);
    writeRecord("ca", args.contractId, { ...ca, compromisedBefore: ca.requestId });
  },
};

function enabledCa(contractId) {
  const ca = readRecord("ca", contractId);
  check(ca !== undefined, "Cannot rotate the CA signing key as CA is not enabled for the contract.");
  check(
    ca.enabled === "true",
    `Cannot rotate the CA signing key as CA status is '${ca.enabled}' for the contract.`,
  );
  return ca;
}
