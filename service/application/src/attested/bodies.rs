//! Bodies of requests with evidence as types, which describe them. Handlers read them with [`super::request`], which has the order
//! of checks and the texts of the reference.
//!
//! Each kind of evidence has a form of its own. These are in the description of the node, `openapi/components.json`, to which
//! the types refer.

use std::{borrow::Cow, marker::PhantomData};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// Evidence, and the nonce that it binds.
pub enum WithEvidence {}

/// Evidence, the key that the response is encrypted for, and the members of `M`.
pub struct WithKey<M>(PhantomData<fn() -> M>);

/// Evidence, the key that the response is encrypted for, and signed data.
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
