//! The script host: a child process that runs the scripts it receives on standard input.

mod channel;
mod confine;
mod crypto_checks;
mod globals;
mod jwk;
mod random;
mod script;
mod tables;
mod tcb;

use std::{cell::RefCell, process::ExitCode, rc::Rc, thread, time::Duration};

use rquickjs::{
    CatchResultExt, Ctx, Module, WriteOptions,
    loader::{Loader, bundle::Bundle},
    module::Declared,
};

use crate::{
    Call, Context, DEFAULT_CONSTITUTION, Effect, is_previous_constitution, limits,
    wire::{Failure, ToHost},
};
use channel::Pipe;
use confine::CpuDeadline;
use random::Random;
use script::{EvaluatedModule, Interpreter};
use tables::Tables;

/// Runs scripts for the service connected to standard input and output, until the input ends.
///
/// This is the entire implementation of `cgs script-host`. Before reading the first script, the process drops its
/// access to files and sockets, and limits its CPU time and memory. No other code may write to standard output.
///
/// # Exit
/// Returns success when the input ends, and failure if the limits cannot be set or the protocol is violated.
#[must_use]
pub fn script_host_main() -> ExitCode {
    if confine::confine().is_err() {
        return ExitCode::FAILURE;
    }
    let worker = thread::Builder::new().stack_size(limits::THREAD_STACK).spawn(serve);
    match worker.map(thread::JoinHandle::join) {
        Ok(Ok(true)) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Serves calls. Returns true at the end of the input and false on a protocol error.
fn serve() -> bool {
    let pipe = Pipe::from_stdio();
    if confine::forbid_new_processes().is_err() || pipe.greet().is_err() {
        return false;
    }
    let mut module = CompiledModule::default();
    loop {
        match pipe.next() {
            Ok(Some(ToHost::Module(text))) => module = CompiledModule::new(text),
            Ok(Some(ToHost::Run { call, time_ms, known })) => {
                let mut state = CallState::new(&call, pipe.clone(), time_ms);
                state.tables.set_prefetched(known);
                let answer = script::run(state, &mut module, &call);
                if pipe.send_result(answer).is_err() {
                    return false;
                }
            }
            Ok(None) => return true,
            Ok(Some(_)) | Err(_) => return false,
        }
    }
}

/// A shared handle to the per-call state that the host functions use.
#[derive(Clone)]
struct Session(Rc<RefCell<CallState>>);

struct CallState {
    context: Context,
    tables: Tables,
    effects: Vec<Effect>,
    effect_bytes: usize,
    random: Random,
    now_ms: i64,
    deadline: CpuDeadline,
    /// True while the module's top-level code is being evaluated. That code cannot access tables.
    evaluating: bool,
}

impl CallState {
    fn new(call: &Call, pipe: Pipe, time_ms: u64) -> Self {
        Self {
            context: call.context,
            tables: Tables::new(call.context, Some(pipe)),
            effects: Vec::new(),
            effect_bytes: 0,
            random: Random::new(call.seed),
            now_ms: call.created_at_ms,
            deadline: CpuDeadline::after(Duration::from_millis(time_ms)),
            evaluating: true,
        }
    }

    /// Creates a state without table access, for loading a module without calling it.
    fn detached(now_ms: i64, deadline: CpuDeadline) -> Self {
        Self {
            context: Context::ReadOnly,
            tables: Tables::new(Context::ReadOnly, None),
            effects: Vec::new(),
            effect_bytes: 0,
            random: Random::new([0; 32]),
            now_ms,
            deadline,
            evaluating: true,
        }
    }
}

impl Session {
    fn new(state: CallState) -> Self {
        Self(Rc::new(RefCell::new(state)))
    }

    /// Runs `f` on the state. Host functions never call back into the script, so the cell is never borrowed twice.
    fn with<T>(&self, f: impl FnOnce(&mut CallState) -> T) -> T {
        f(&mut self.0.borrow_mut())
    }

    fn deadline(&self) -> CpuDeadline {
        self.with(|state| state.deadline)
    }

    /// Records an effect for the service to execute after the call.
    ///
    /// # Errors
    /// Returns an exception message if the script exceeds the limit on the number or size of effects.
    fn push_effect(&self, effect: Effect) -> Result<(), String> {
        self.with(|state| {
            if state.effects.len() >= limits::MAX_EFFECTS {
                return Err(format!("a script may trigger at most {} things", limits::MAX_EFFECTS));
            }
            state.effect_bytes += effect.size();
            if state.effect_bytes > limits::MAX_WRITE_BYTES {
                return Err(format!("what a script triggers may have at most {} bytes", limits::MAX_WRITE_BYTES));
            }
            state.effects.push(effect);
            Ok(())
        })
    }
}

// The single module that this process runs. The first call compiles it, and each call either loads it afresh or reuses
// a cached interpreter.

/// Compiled module bytecode, keyed by module name.
type Bytecode = Bundle<&'static [(&'static str, &'static [u8])]>;

/// A module's source, and its bytecode once a call has compiled it.
///
/// Compilation happens in a separate interpreter and leaves nothing in the interpreter that runs the module. The first
/// call therefore has the same amount of memory available as all later calls, on every node.
#[derive(Default)]
struct CompiledModule {
    text: String,
    bytecode: Option<Bytecode>,
    /// Whether calls leave the module's state unchanged, so that its interpreter can be reused.
    is_stateless: bool,
    /// Cached interpreters for a stateless module, at most one per table access context.
    evaluated: Vec<EvaluatedModule>,
}

impl CompiledModule {
    fn new(text: String) -> Self {
        // The built-in constitutions never mutate their own objects during a call. Other modules, which members supply,
        // might do so, and therefore get a new interpreter for every call.
        let is_stateless = text == DEFAULT_CONSTITUTION || is_previous_constitution(&text);
        Self { text, bytecode: None, is_stateless, evaluated: Vec::new() }
    }

    /// Declares the module in `ctx`. `compiler` creates a separate interpreter that is used only for compilation.
    ///
    /// # Errors
    /// Returns [`Failure::Compile`] if the source is not a valid module.
    fn declare<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        name: &str,
        compiler: impl FnOnce() -> Result<Interpreter, Failure>,
    ) -> Result<Module<'js, Declared>, Failure> {
        let is_compiled = |bytecode: &Bytecode| bytecode.iter().any(|(compiled, _)| *compiled == name);
        let mut bytecode = match self.bytecode {
            Some(bytecode) if is_compiled(&bytecode) => bytecode,
            // The cached bytecode was compiled under a different module name, which happens when several members'
            // ballots share the same source. Recompile under the new name, so that stack traces identify the right
            // ballot.
            Some(_) => return declare_text(ctx, name, &self.text),
            None => *self.bytecode.insert(compile(&compiler()?, name, &self.text)?),
        };
        bytecode.load(ctx, name, None).catch(ctx).map_err(Failure::from)
    }
}

/// Compiles a module to bytecode. The result is leaked, which is acceptable because a process only ever runs one
/// module.
fn compile(compiler: &Interpreter, name: &str, text: &str) -> Result<Bytecode, Failure> {
    let bytecode = compiler.with(|ctx| {
        let module = declare_text(ctx, name, text)?;
        module.write(WriteOptions::default()).catch(ctx).map_err(Failure::from)
    })?;
    let module: (&'static str, &'static [u8]) = (name.to_owned().leak(), bytecode.leak());
    Ok(Bundle(Box::leak(Box::new([module]))))
}

/// Compiles a module from source in the interpreter that will run it.
///
/// # Errors
/// Returns [`Failure::Compile`] if the source is not a valid module.
fn declare_text<'js>(ctx: &Ctx<'js>, name: &str, text: &str) -> Result<Module<'js, Declared>, Failure> {
    Module::declare(ctx.clone(), name, text).catch(ctx).map_err(|error| match Failure::from(error) {
        Failure::Threw { reason, .. } => Failure::Compile { reason },
        other => other,
    })
}
