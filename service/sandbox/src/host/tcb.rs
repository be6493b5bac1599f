//! Parses SEV-SNP TCB versions for `ccf.tcbHexToPolicy`.

use rquickjs::{Ctx, Object};

/// Minimum TCB versions for a node, as stored in CCF's `nodes.snp.tcb_versions` table. The fields are sorted by name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TcbPolicy {
    boot_loader: u8,
    /// FMC firmware version. Present only on Turin and later CPUs.
    fmc: Option<u8>,
    hexstring: String,
    microcode: u8,
    snp: u8,
    tee: u8,
}

/// AMD CPU family numbers (AMD CPUID specification, `Fn0000_0001_EAX`).
const MILAN_AND_GENOA: u32 = 0x19;

const TURIN: u32 = 0x1a;

impl TcbPolicy {
    /// Parses a `TCB_VERSION`, whose layout depends on the CPU family in `cpuid` (SEV-SNP ABI specification). Both
    /// arguments are big-endian hex strings.
    ///
    /// # Errors
    /// Returns a message to throw as an exception in the script.
    pub(super) fn from_hex(cpuid: &str, version: &str) -> Result<Self, String> {
        let bytes: [u8; 8] = decode_hex("TCB version", version)?;
        let hexstring = version.to_ascii_lowercase();
        match family(u32::from_be_bytes(decode_hex("CPUID", cpuid)?)) {
            MILAN_AND_GENOA => {
                let [microcode, snp, _, _, _, _, tee, boot_loader] = bytes;
                Ok(Self { boot_loader, fmc: None, hexstring, microcode, snp, tee })
            }
            TURIN => {
                let [microcode, _, _, _, snp, tee, boot_loader, fmc] = bytes;
                Ok(Self { boot_loader, fmc: Some(fmc), hexstring, microcode, snp, tee })
            }
            other => {
                let known = format!("{MILAN_AND_GENOA:x} (Milan, Genoa) and {TURIN:x} (Turin)");
                Err(format!("CPUID {cpuid} is of family {other:x}; known are {known}"))
            }
        }
    }

    /// Converts the policy to a JavaScript object.
    pub(super) fn to_object<'js>(&self, ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
        let object = Object::new(ctx.clone())?;
        object.set("boot_loader", self.boot_loader)?;
        if let Some(fmc) = self.fmc {
            object.set("fmc", fmc)?;
        }
        object.set("hexstring", self.hexstring.as_str())?;
        object.set("microcode", self.microcode)?;
        object.set("snp", self.snp)?;
        object.set("tee", self.tee)?;
        Ok(object)
    }
}

fn decode_hex<const N: usize>(name: &str, text: &str) -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes)
        .map(|()| bytes)
        .map_err(|_| format!("{name} {text:?} must be {} hexadecimal digits", 2 * N))
}

/// Returns the CPU family, which is the sum of the base and extended family fields in `cpuid`.
fn family(cpuid: u32) -> u32 {
    ((cpuid >> 8) & 0xf) + ((cpuid >> 20) & 0xff)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tcb_versions_are_parsed_by_cpu_family() {
        let milan = TcbPolicy::from_hex("00a00f11", "D315000000000804").unwrap();
        let expected = TcbPolicy {
            boot_loader: 4,
            fmc: None,
            hexstring: "d315000000000804".to_owned(),
            microcode: 0xd3,
            snp: 0x15,
            tee: 8,
        };
        assert_eq!(milan, expected);
        assert_eq!(TcbPolicy::from_hex("00a10f11", "d315000000000804"), Ok(expected));
        let turin = TcbPolicy {
            boot_loader: 2,
            fmc: Some(1),
            hexstring: "5000000004030201".to_owned(),
            microcode: 0x50,
            snp: 4,
            tee: 3,
        };
        assert_eq!(TcbPolicy::from_hex("00b00f21", "5000000004030201"), Ok(turin));
    }

    #[test]
    fn unknown_cpu_families_and_malformed_hex_are_rejected() {
        let refusal = |cpuid, version| TcbPolicy::from_hex(cpuid, version).unwrap_err();
        let ends = "is of family 17; known are 19 (Milan, Genoa) and 1a (Turin)";
        assert_eq!(refusal("00800f11", "d315000000000004"), format!("CPUID 00800f11 {ends}"));
        for (cpuid, version, text) in [
            ("zz", "d315000000000004", "CPUID \"zz\" must be 8 hexadecimal digits"),
            ("00a00f11", "1", "TCB version \"1\" must be 16 hexadecimal digits"),
            ("00a00f11", "d31500000000000é", "TCB version \"d31500000000000é\" must be 16 hexadecimal digits"),
        ] {
            assert_eq!(refusal(cpuid, version), text);
        }
    }
}
