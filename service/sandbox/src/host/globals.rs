//! The native host functions from which `prelude.js` builds the `ccf`, `Date`, `Math.random` and `console` globals.
//!
//! Scripts pass binary data as base64 strings ([`Bytes`]), because there is no safe way to read an `ArrayBuffer` from
//! Rust.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use rquickjs::{
    ArrayBuffer, CString, Ctx, Error, Exception, FromJs, Function, Object, Result, Value, context::EvalOptions,
    prelude::Func,
};

use super::{
    Session,
    confine::CpuDeadline,
    crypto_checks,
    tables::{Refusal, Tables},
    tcb::TcbPolicy,
};
use crate::{CertificateRequest, Context, Effect, RuntimeLimits, host::jwk};

/// Validates a constitution's source, given the current time in milliseconds since the Unix epoch and a deadline. The
/// error message is reported to the calling script.
pub(super) type CheckConstitution = fn(&str, i64, CpuDeadline) -> std::result::Result<(), String>;

/// Defines functions on a host object. Each row gives the function's name, the arguments that the script passes and the
/// result expression. `$script` is bound to the calling [`Script`].
macro_rules! host_functions {
    ($host:ident, $session:ident, $script:ident; $($name:literal ($($argument:ident: $type:ty),*) => $result:expr;)*) => {
        $({
            let session = $session.clone();
            $host.set($name, Func::from(move |ctx: Ctx<'js>, $($argument: $type),*| {
                let $script = Script { ctx, session: session.clone() };
                $result
            }))?;
        })*
    };
}

/// Installs the globals for a call, and returns the object of host functions that they are built from.
pub(super) fn install<'js>(
    ctx: &Ctx<'js>,
    session: &Session,
    check_constitution: CheckConstitution,
) -> Result<Object<'js>> {
    let host = Object::new(ctx.clone())?;
    set_table_functions(&host, session)?;
    set_effect_functions(&host, session, check_constitution)?;
    set_conversions(&host, session)?;
    host.set("most", maximum_runtime_options(ctx)?)?;
    set_time(&host, session)?;
    host.set("applies", session.with(|state| state.context == Context::Apply))?;
    let mut options = EvalOptions::default();
    options.filename = Some("ccf".to_owned());
    let build: Function<'_> = ctx.eval_with_options(include_str!("prelude.js"), options)?;
    build.call::<_, ()>((host.clone(),))?;
    Ok(host)
}

/// Sets the current time that scripts see to the call's timestamp.
pub(super) fn set_time(host: &Object<'_>, session: &Session) -> Result<()> {
    #[expect(clippy::cast_precision_loss, reason = "dates of JavaScript are doubles")]
    host.set("now", session.with(|state| state.now_ms) as f64)
}

fn set_table_functions<'js>(host: &Object<'js>, session: &Session) -> Result<()> {
    host_functions! { host, session, script;
        "open" (table: String) => script.use_tables(|_| Tables::check_name(&table));
        "get" (table: String, key: Bytes) => {
            let value = script.use_tables(|tables| tables.get("get", &table, &key.0))?;
            value.map(|value| script.buffer(&value)).transpose()
        };
        "has" (table: String, key: Bytes) => {
            script.use_tables(|tables| Ok(tables.get("has", &table, &key.0)?.is_some()))
        };
        "set" (table: String, key: Bytes, value: Bytes) => script.use_tables(|tables| tables.set(&table, key.0, value.0));
        "delete" (table: String, key: Bytes) => script.use_tables(|tables| tables.delete(&table, key.0));
        "clear" (table: String) => script.use_tables(|tables| tables.clear(&table));
        "size" (table: String) => script.use_tables(|tables| Ok(tables.entries("size", &table)?.len()));
        "entries" (table: String) => script.use_tables(|tables| {
            let entries = tables.entries("forEach", &table)?.into_iter();
            let pairs = entries.map(|(key, value)| Ok(vec![script.buffer(key)?, script.buffer(value)?]));
            Ok(pairs.collect::<Result<Vec<Vec<ArrayBuffer<'js>>>>>())
        })?;
        "version" (table: String, key: Bytes) => {
            let seqno = script.use_tables(|tables| tables.written(&table, &key.0))?;
            #[expect(clippy::cast_precision_loss, reason = "seqnos stay below 2^53")]
            Ok::<_, Error>(seqno.map(|seqno| seqno as f64))
        };
        "endorse" (request: String, valid_from: String, days: f64) => {
            let days = whole_days(&script.ctx, days)?;
            script.use_tables(|tables| tables.certificate(CertificateRequest::Endorsed { request, valid_from, days }))
        };
        "renew" (valid_from: String, days: f64) => {
            let days = whole_days(&script.ctx, days)?;
            script.use_tables(|tables| tables.certificate(CertificateRequest::Network { valid_from, days }))
        };
    }
    Ok(())
}

fn set_effect_functions<'js>(
    host: &Object<'js>,
    session: &Session,
    check_constitution: CheckConstitution,
) -> Result<()> {
    host_functions! { host, session, script;
        "trigger" (name: String) => script.push(match name.as_str() {
            "rekey" => Effect::RekeyLedger,
            "shares" => Effect::RefreshRecoveryShares,
            "chunk" => Effect::ChunkLedger,
            "snapshot" => Effect::Snapshot,
            _ => return Err(Exception::throw_type(&script.ctx, "no such trigger")),
        });
        "deleteSecrets" (member: String) => script.push(Effect::DeleteSecrets { member });
        "openService" (previous: Value<'js>, next: String) => {
            script.push(Effect::TransitionServiceToOpen { previous: optional_string(&previous)?, next })
        };
        "setTokenKeys" (issuer: String, jwks: String) => match crypto_checks::parse(&jwks) {
            Ok(jwks) => script.push(Effect::SetJwtPublicSigningKeys { issuer, jwks }),
            Err(why) => Err(Exception::throw_type(&script.ctx, &format!("the JWK set is not usable: {why}"))),
        };
        "removeTokenKeys" (issuer: String) => script.push(Effect::RemoveJwtPublicSigningKeys { issuer });
        "validateConstitution" (text: String) => {
            let (evaluating, now_ms, deadline) =
                script.session.with(|state| (state.evaluating, state.now_ms, state.deadline));
            if evaluating {
                return Err(script.unavailable_during_load("ccf.gov"));
            }
            script.throw_on_error(check_constitution(&text, now_ms, deadline))
        };
        "random" () => script.session.with(|state| state.random.next());
    }
    Ok(())
}

fn set_conversions<'js>(host: &Object<'js>, session: &Session) -> Result<()> {
    host_functions! { host, session, script;
        "strToBuf" (text: String) => script.buffer(text.as_bytes());
        "bufToStr" (text: Bytes) => {
            String::from_utf8(text.0).map_err(|_| Exception::throw_type(&script.ctx, "the bytes are not UTF-8 text"))
        };
        "digest" (data: Bytes) => script.buffer(&crypto::sha256(&data.0));
        "pemToId" (pem: String) => script.throw_on_error(crypto_checks::pem_to_id(&pem));
        "tcbPolicy" (cpuid: String, version: String) => {
            script.throw_on_error(TcbPolicy::from_hex(&cpuid, &version))?.to_object(&script.ctx)
        };
        "pemToJwk" (kty: String, pem: String, kid: Value<'js>) => {
            let jwk = jwk::from_pem(&kty, &pem, optional_string(&kid)?);
            script.throw_on_error(jwk.map_err(|text| format!("Failed to convert pem to jwk: {text}")))
        };
        "jwkToPem" (kty: String, jwk: String) => {
            let pem = jwk::to_pem(&kty, &jwk);
            script.throw_on_error(pem.map_err(|text| format!("Failed to convert jwk to pem: {text}")))
        };
        "verify" (scheme: String, key: String, signature: Bytes, message: Bytes) => {
            script.throw_on_error(crypto_checks::verify_signature(&scheme, &key, &signature.0, &message.0))
        };
    }
    host.set("isBundle", Func::from(|pem: String| crypto_checks::is_bundle(&pem)))?;
    host.set("isChain", Func::from(|chain: String, trusted: String| crypto_checks::is_chain(&chain, &trusted)))?;
    host.set("isEncryptionKey", Func::from(|pem: String| crypto_checks::is_encryption_key(&pem)))
}

/// The context of the script that is calling a host function.
struct Script<'js> {
    ctx: Ctx<'js>,
    session: Session,
}

impl<'js> Script<'js> {
    /// Runs a table operation, and throws a JavaScript exception if it is refused.
    fn use_tables<T>(&self, work: impl FnOnce(&mut Tables) -> std::result::Result<T, Refusal>) -> Result<T> {
        if self.session.with(|state| state.evaluating) {
            return Err(self.unavailable_during_load("ccf.kv"));
        }
        let done = self.session.with(|state| work(&mut state.tables));
        done.map_err(|refusal| match refusal {
            Refusal::Type(text) => Exception::throw_type(&self.ctx, &text),
            Refusal::Other(text) => Exception::throw_message(&self.ctx, &text),
        })
    }

    fn push(&self, effect: Effect) -> Result<()> {
        if self.session.with(|state| state.evaluating || state.context != Context::Apply) {
            return Err(self.unavailable_during_load("ccf.node"));
        }
        self.throw_on_error(self.session.push_effect(effect))
    }

    fn unavailable_during_load(&self, what: &str) -> Error {
        Exception::throw_message(&self.ctx, &format!("{what} cannot be used while the module is evaluated"))
    }

    /// Converts an error message into a JavaScript exception.
    fn throw_on_error<T>(&self, result: std::result::Result<T, String>) -> Result<T> {
        result.map_err(|text| Exception::throw_message(&self.ctx, &text))
    }

    fn buffer(&self, bytes: &[u8]) -> Result<ArrayBuffer<'js>> {
        ArrayBuffer::new_copy(self.ctx.clone(), bytes)
    }
}

/// Converts an optional string argument, mapping `undefined` to `None`.
fn optional_string(value: &Value<'_>) -> Result<Option<String>> {
    (!value.is_undefined()).then(|| value.get()).transpose()
}

fn whole_days(ctx: &Ctx<'_>, days: f64) -> Result<u32> {
    if days.fract() == 0.0 && (1.0..=f64::from(u32::MAX)).contains(&days) {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it was just checked")]
        return Ok(days as u32);
    }
    Err(Exception::throw_range(ctx, "a certificate is valid for a whole number of days, at least 1"))
}

/// Builds a JavaScript object with the highest limits that members can set, using the field names of
/// `js_runtime_options`.
fn maximum_runtime_options<'js>(ctx: &Ctx<'js>) -> Result<Object<'js>> {
    let most = Object::new(ctx.clone())?;
    let limits = RuntimeLimits::MAX;
    most.set("max_heap_bytes", limits.heap_bytes())?;
    most.set("max_stack_bytes", limits.stack_bytes())?;
    most.set("max_execution_time_ms", u32::try_from(limits.time().as_millis()).unwrap_or(u32::MAX))?;
    Ok(most)
}

/// The contents of a JavaScript buffer, which `prelude.js` passes as base64.
struct Bytes(Vec<u8>);

impl<'js> FromJs<'js> for Bytes {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let text = CString::from_js(ctx, value)?;
        let bytes = BASE64_STANDARD.decode(text.as_str());
        bytes.map(Self).map_err(|_| Error::new_from_js("text", "bytes"))
    }
}
