//! A simulated AWS Nitro hypervisor.

use coset::{CborSerializable as _, CoseSign1Builder, HeaderBuilder, cbor::value::Value, iana};
use crypto::{Certificate, Curve};
use time::{Duration, OffsetDateTime};

use super::authority::{Authority, Result, simulation_error};
use crate::Nitro;

/// A simulated instance whose hypervisor attests enclaves.
pub struct NitroMachine {
    root: Authority,
    authority: Authority,
    signer: Authority,
    time: i64,
    /// PCR0 of the instance's enclaves, which measures the enclave image.
    pub(crate) image: [u8; 48],
    /// Nonce and public key to include in the enclaves' attestation documents.
    pub(crate) nonce: Option<Vec<u8>>,
    pub(crate) public_key: Option<Vec<u8>>,
}

impl NitroMachine {
    /// Creates an instance whose clock is set to `now`, in Unix seconds.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key or certificate generation fails.
    pub fn new(now: i64) -> Result<Self> {
        let from = OffsetDateTime::from_unix_timestamp(now).map_err(simulation_error)? - Duration::DAY;
        let root = Authority::root(Curve::P384, "simulated.nitro-enclaves", from)?;
        let authority = root.issue("simulated.region.aws.nitro-enclaves", true, &[])?;
        let signer = authority.issue("simulated-enclave", false, &[])?;
        Ok(Self { root, authority, signer, time: now, image: [0xab; 48], nonce: None, public_key: None })
    }

    /// Returns the simulated root certificate that replaces the AWS root.
    pub fn root(&self) -> &Certificate {
        &self.root.certificate
    }

    /// Returns enclave evidence that is bound to `user_data`.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if the attestation document cannot be built.
    pub fn evidence(&self, user_data: &[u8]) -> Result<Nitro> {
        let bytes = |certificate: &Certificate| Value::Bytes(certificate.der().to_vec());
        let register = |number: u8| {
            let value = if number == 0 { self.image } else { [0; 48] };
            (Value::from(number), Value::Bytes(value.to_vec()))
        };
        let members = [
            ("module_id", Value::from("i-0-enc0")),
            ("digest", Value::from("SHA384")),
            ("timestamp", Value::from(self.time * 1000)),
            ("pcrs", Value::Map((0..16).map(register).collect())),
            ("certificate", bytes(&self.signer.certificate)),
            ("cabundle", Value::Array(vec![bytes(&self.root.certificate), bytes(&self.authority.certificate)])),
            ("public_key", self.public_key.clone().map_or(Value::Null, Value::Bytes)),
            ("user_data", Value::Bytes(user_data.to_vec())),
            ("nonce", self.nonce.clone().map_or(Value::Null, Value::Bytes)),
        ];
        let members = members.into_iter().map(|(name, value)| (Value::from(name), value));
        let payload = Value::Map(members.collect()).to_vec().map_err(simulation_error)?;
        let message = CoseSign1Builder::new()
            .protected(HeaderBuilder::new().algorithm(iana::Algorithm::ES384).build())
            .payload(payload)
            .try_create_signature(b"", |signed| self.signer.key.sign(signed))
            .map_err(simulation_error)?
            .build();
        message.to_vec().map(Nitro::new).map_err(simulation_error)
    }
}
