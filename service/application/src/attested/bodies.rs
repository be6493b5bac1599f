//! Types that describe attested request bodies in the API schema. Handlers parse the bodies with [`super::request`],
//! which reproduces the order of checks and the error messages of Azure CGS.
//!
//! Each kind of evidence has its own format. The formats are defined in the node's `openapi/components.json`, which
//! these types reference.

use std::{borrow::Cow, marker::PhantomData};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// A request body with evidence and the nonce bound to it.
pub enum WithEvidence {}

/// A request body with evidence, the response encryption key and the fields of `M`.
pub struct WithKey<M>(PhantomData<fn() -> M>);

/// A request body with evidence, the response encryption key and signed data.
pub enum WithSignedData {}

macro_rules! described_by_the_node {
    ($($body:ident: $name:literal)+) => {$(
        impl JsonSchema for $body {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "$ref": concat!("#/components/schemas/", $name) })
            }
        }
    )+};
}

described_by_the_node!(WithEvidence: "Evidence" WithSignedData: "SignedRequest");

impl<M: JsonSchema> JsonSchema for WithKey<M> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Attested{}", M::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let members = generator.subschema_for::<M>();
        json_schema!({ "allOf": [{ "$ref": "#/components/schemas/AttestedRequest" }, members] })
    }
}

/// A signature created with the key that is bound to the evidence.
#[derive(JsonSchema)]
#[schemars(inline, rename_all = "camelCase")]
pub struct RequestSignature {
    /// The PEM public key, encoded as base64.
    #[schemars(extend("format" = "byte"))]
    pub public_key: String,
    /// RSASSA-PSS with SHA-256 over the bytes of `data`.
    #[schemars(extend("format" = "byte"))]
    pub signature: String,
}
