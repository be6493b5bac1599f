//! Runs a single call. Each call gets a new interpreter unless the module is known to be stateless.

use std::{cell::Cell, ops::RangeInclusive, rc::Rc};

use rquickjs::{
    CatchResultExt, CaughtError, Coerced, Context, Ctx, Error, Function, Module, Object, Persistent, Runtime, Value,
    context::intrinsic::{Date, Eval, Json, MapSet, Promise, Proxy, RegExp, RegExpCompiler, TypedArrays},
    function::Args,
    module::{Declared, Evaluated},
};

use crate::{
    Call, RuntimeLimits, limits,
    wire::{CallOutput, Failure},
};

use super::{
    CallState, CompiledModule, Session, confine::CpuDeadline, crypto_checks, declare_text, globals, tables::Tables,
};

/// The JavaScript built-ins available to scripts. `performance` (a clock) and `WeakRef` (which exposes garbage
/// collection) are omitted because they would make results non-deterministic.
type AllowedIntrinsics = (Date, Eval, RegExpCompiler, RegExp, Json, Proxy, MapSet, TypedArrays, Promise);

/// Runs `call` against a fresh module state.
pub(super) fn run(state: CallState, module: &mut CompiledModule, call: &Call) -> Result<CallOutput, Failure> {
    if module.is_stateless {
        return run_stateless(module, state, call);
    }
    let session = Session::new(state);
    let value = {
        let interpreter = Interpreter::new(&session, call.limits)?;
        interpreter.run(&session, |ctx, _| {
            let exports = load(ctx, &session, module, call)?;
            invoke(ctx, &exports, call)
        })?
    };
    Ok(finish(&session, value))
}

/// Builds a call's result by taking the table writes and effects out of the session.
fn finish(session: &Session, value: serde_json::Value) -> CallOutput {
    session.with(|state| {
        let tables = std::mem::replace(&mut state.tables, Tables::new(state.context, None));
        CallOutput { value, writes: tables.into_writes(), effects: std::mem::take(&mut state.effects) }
    })
}

/// Runs a call of a stateless module, reusing the cached interpreter for the same table access context if there is one.
fn run_stateless(module: &mut CompiledModule, state: CallState, call: &Call) -> Result<CallOutput, Failure> {
    // Reuse a cached interpreter only if its limits and its module name match the call. The name matters because it
    // appears in stack traces.
    let fits = |kept: &EvaluatedModule| kept.limits == call.limits && kept.name == call.module_name;
    let at = module.evaluated.iter().position(|kept| kept.access == call.context);
    let kept = at.map(|at| module.evaluated.swap_remove(at)).filter(fits);
    let evaluated = match kept {
        Some(kept) => {
            kept.begin(state);
            kept
        }
        None => EvaluatedModule::new(Session::new(state), module, call)?,
    };
    let value = evaluated.call(call)?;
    let has_read_little = evaluated.is_small_call(call);
    let finished = finish(&evaluated.session, value);
    // Discard the interpreter after a failed or large call. Otherwise cache it with a low GC threshold, so that the
    // next call frees this call's cyclic garbage early. The memory available to a call then does not depend on previous
    // calls.
    if has_read_little {
        let runtime = evaluated.interpreter.context.runtime();
        runtime.set_gc_threshold(limits::REUSE_GC_THRESHOLD_BYTES);
        module.evaluated.push(evaluated);
    }
    Ok(finished)
}

/// A loaded module together with an interpreter that is reused across calls.
pub(super) struct EvaluatedModule {
    name: String,
    /// The table access context, which determines the installed globals.
    access: crate::Context,
    limits: RuntimeLimits,
    session: Session,
    // Field order matters: the JavaScript objects must be dropped before their interpreter.
    host: Persistent<Object<'static>>,
    exports: Persistent<Object<'static>>,
    interpreter: Interpreter,
}

impl EvaluatedModule {
    fn new(session: Session, module: &mut CompiledModule, call: &Call) -> Result<Self, Failure> {
        let interpreter = Interpreter::new(&session, call.limits)?;
        let (host, exports) = interpreter.run(&session, |ctx, host| {
            let exports = load(ctx, &session, module, call)?;
            Ok((Persistent::save(ctx, host), Persistent::save(ctx, exports)))
        })?;
        Ok(Self {
            name: call.module_name.clone(),
            access: call.context,
            limits: call.limits,
            session,
            host,
            exports,
            interpreter,
        })
    }

    /// Resets the session state for the next call.
    fn begin(&self, state: CallState) {
        self.session.with(|current| {
            *current = CallState { evaluating: false, ..state };
        });
    }

    fn call(&self, call: &Call) -> Result<serde_json::Value, Failure> {
        self.interpreter.run_limited(&self.session, |ctx| {
            let restored = || Ok((self.host.clone().restore(ctx)?, self.exports.clone().restore(ctx)?));
            let (host, exports) = restored().catch(ctx)?;
            globals::set_time(&host, &self.session).catch(ctx)?;
            invoke(ctx, &exports, call)
        })
    }

    fn is_small_call(&self, call: &Call) -> bool {
        let arguments: usize = call.arguments.iter().map(|value| value.as_str().map_or(0, str::len)).sum();
        arguments + self.session.with(|state| state.tables.cached_bytes()) <= limits::MAX_BYTES_FOR_REUSE
    }
}

/// A JavaScript runtime with resource limits and a single context.
pub(super) struct Interpreter {
    context: Context,
    deadline: Rc<Cell<CpuDeadline>>,
    /// Set once the deadline has interrupted the engine. A script can catch the resulting exception, but cannot clear
    /// this flag.
    interrupted: Rc<Cell<bool>>,
}

impl Interpreter {
    fn new(session: &Session, limits: RuntimeLimits) -> Result<Self, Failure> {
        let runtime = Runtime::new().map_err(|_| Failure::MemoryLimit)?;
        runtime.set_memory_limit(limits.heap_bytes());
        runtime.set_max_stack_size(limits.stack_bytes());
        let interrupted = Rc::new(Cell::new(false));
        let deadline = Rc::new(Cell::new(session.deadline()));
        let current = Rc::clone(&deadline);
        let flag = Rc::clone(&interrupted);
        runtime.set_interrupt_handler(Some(Box::new(move || {
            let over = current.get().has_passed();
            flag.set(flag.get() || over);
            over
        })));
        Ok(Self {
            context: Context::custom::<AllowedIntrinsics>(&runtime).map_err(|_| Failure::MemoryLimit)?,
            deadline,
            interrupted,
        })
    }

    /// Runs `work` in the interpreter without installing the per-call globals.
    pub(super) fn with<T>(&self, work: impl FnOnce(&Ctx<'_>) -> T) -> T {
        self.context.with(|ctx| work(&ctx))
    }

    /// Installs the globals and runs `work`, passing it the object of host functions.
    fn run<T>(
        &self,
        session: &Session,
        work: impl for<'js> FnOnce(&Ctx<'js>, Object<'js>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_limited(session, |ctx| {
            let host = globals::install(ctx, session, check_constitution).catch(ctx)?;
            work(ctx, host)
        })
    }

    /// Runs `work` under the session's deadline. If the deadline is exceeded, fails with a time limit error regardless
    /// of the result.
    fn run_limited<T>(
        &self,
        session: &Session,
        work: impl for<'js> FnOnce(&Ctx<'js>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.deadline.set(session.deadline());
        let result = self.context.with(|ctx| work(&ctx));
        let timed_out = self.interrupted.get() || session.deadline().has_passed();
        if timed_out { Err(Failure::TimeLimit) } else { result }
    }
}

fn evaluate<'js>(ctx: &Ctx<'js>, declared: Module<'js, Declared>) -> Result<Module<'js, Evaluated>, Failure> {
    let (module, done) = declared.eval().catch(ctx)?;
    done.finish::<()>().catch(ctx)?;
    Ok(module)
}

/// Evaluates the module and returns its exports.
fn load<'js>(
    ctx: &Ctx<'js>,
    session: &Session,
    module: &mut CompiledModule,
    call: &Call,
) -> Result<Object<'js>, Failure> {
    let declared = module.declare(ctx, &call.module_name, || Interpreter::new(session, call.limits))?;
    let exports = evaluate(ctx, declared)?.namespace().catch(ctx)?;
    session.with(|state| state.evaluating = false);
    Ok(exports)
}

fn invoke<'js>(ctx: &Ctx<'js>, exports: &Object<'js>, call: &Call) -> Result<serde_json::Value, Failure> {
    let function = exported_function(exports, &call.function)?;
    let arguments = arguments(ctx, &call.arguments).catch(ctx)?;
    let result: Value<'js> = function.call_arg(arguments).catch(ctx)?;
    to_json(ctx, result, &call.function)
}

fn exported_function<'js>(exports: &Object<'js>, name: &str) -> Result<Function<'js>, Failure> {
    let value: Option<Value<'js>> = exports.get(name).ok();
    value.and_then(Value::into_function).ok_or_else(|| Failure::MissingExport { name: name.to_owned() })
}

fn arguments<'js>(ctx: &Ctx<'js>, values: &[serde_json::Value]) -> rquickjs::Result<Args<'js>> {
    let mut arguments = Args::new(ctx.clone(), values.len());
    for value in values {
        arguments.push_arg(ctx.json_parse(value.to_string())?)?;
    }
    Ok(arguments)
}

fn to_json<'js>(ctx: &Ctx<'js>, value: Value<'js>, function: &str) -> Result<serde_json::Value, Failure> {
    // Reject a promise as the script's return value. Promises are always truthy, so an async ballot that returns
    // `false` would count as a vote in favour.
    if value.is_promise() {
        return Err(Failure::threw(format!("TypeError: {function} returned a promise, and nobody waits for it here")));
    }
    let Some(text) = ctx.json_stringify(value).catch(ctx)? else {
        return Ok(serde_json::Value::Null);
    };
    let text = text.to_string().catch(ctx)?;
    if text.len() > limits::MAX_VALUE_BYTES {
        let length = text.len();
        let most = limits::MAX_VALUE_BYTES;
        return Err(Failure::threw(format!(
            "RangeError: {function} returned {length} bytes, at most {most} are allowed"
        )));
    }
    crypto_checks::parse(&text)
        .map_err(|why| Failure::threw(format!("TypeError: {function} returned an unusable value: {why}")))
}

impl From<CaughtError<'_>> for Failure {
    /// Converts an exception into the failure that the service records.
    fn from(error: CaughtError<'_>) -> Self {
        match error {
            CaughtError::Exception(exception) => {
                let trace = exception.stack().filter(|trace| !trace.is_empty());
                failure_from_exception(&exception.into_value(), trace)
            }
            CaughtError::Value(value) => failure_from_exception(&value, None),
            CaughtError::Error(Error::Allocation) => Self::MemoryLimit,
            CaughtError::Error(Error::WouldBlock) => Self::threw("the module waits for a promise that nobody keeps"),
            CaughtError::Error(error) => Self::threw(format!("Error: {error}")),
        }
    }
}

fn failure_from_exception(value: &Value<'_>, trace: Option<String>) -> Failure {
    let reason =
        value.get::<Coerced<String>>().map_or_else(|_| "an exception without a text".to_owned(), |text| text.0);
    if reason == "InternalError: out of memory" {
        return Failure::MemoryLimit;
    }
    Failure::Threw {
        reason: truncate_with_ellipsis(reason, limits::MAX_REASON_BYTES),
        trace: trace.map(|trace| truncate_with_ellipsis(trace, limits::MAX_TRACE_BYTES)),
    }
}

fn truncate_with_ellipsis(mut text: String, most: usize) -> String {
    if text.len() > most {
        text.truncate(text.floor_char_boundary(most));
        text.push('…');
    }
    text
}

/// The functions that a constitution must export, with the allowed parameter counts.
const REQUIRED_EXPORTS: [(&str, RangeInclusive<usize>); 3] =
    [("validate", 1..=1), ("resolve", 3..=4), ("apply", 2..=2)];

/// Checks that `text` is a module with the exports that a constitution requires. The module is loaded in a separate
/// interpreter, isolated from the calling script.
fn check_constitution(text: &str, now_ms: i64, deadline: CpuDeadline) -> Result<(), String> {
    let session = Session::new(CallState::detached(now_ms, deadline));
    let interpreter = Interpreter::new(&session, RuntimeLimits::BASE).map_err(|failure| format!("{failure:?}"))?;
    interpreter
        .run(&session, |ctx, _| {
            let declared = declare_text(ctx, "constitution", text)?;
            let module = evaluate(ctx, declared)?;
            REQUIRED_EXPORTS.iter().try_for_each(|(name, parameters)| check_export(&module, name, parameters))
        })
        .map_err(|failure| explain(&failure))
}

fn check_export(module: &Module<'_, Evaluated>, name: &str, parameters: &RangeInclusive<usize>) -> Result<(), Failure> {
    let value: Option<Value<'_>> = module.get(name).ok();
    let Some(function) = value.as_ref().and_then(Value::as_function) else {
        return Err(Failure::MissingExport { name: name.to_owned() });
    };
    let length = parameter_count(function);
    if length.is_some_and(|length| parameters.contains(&length)) {
        return Ok(());
    }
    let least = parameters.start();
    let most = parameters.end();
    let expected = if least == most { least.to_string() } else { format!("{least} to {most}") };
    let number = length.map_or_else(|| "an unknown number".to_owned(), |length| length.to_string());
    Err(Failure::threw(format!("'{name}' must take {expected} arguments but takes {number}")))
}

fn parameter_count(function: &Function<'_>) -> Option<usize> {
    function.get("length").ok()
}

fn explain(failure: &Failure) -> String {
    let reason = match failure {
        Failure::Threw { reason, .. } | Failure::Compile { reason } => reason.clone(),
        Failure::MissingExport { name } => format!("it does not export a function '{name}'"),
        Failure::TimeLimit => "it takes too long to load".to_owned(),
        Failure::MemoryLimit => "it needs too much memory to load".to_owned(),
    };
    format!("the constitution is not valid: {reason}")
}
