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
    Call, Context, DEFAULT_CONSTITUTION, Effect, is_earlier_constitution, limits,
    wire::{Failure, ToHost},
};
use channel::Pipe;
use confine::CpuDeadline;
use random::Random;
use script::{EvaluatedModule, Interpreter};
use tables::Tables;

/// Runs scripts for the service that is connected to standard input and output, until the input ends.
///
/// This is all of `cgs script-host`. Before it reads the first script, the process drops access to files and sockets
/// and limits its CPU time and memory. Nothing else may write to standard output.
///
/// # Exit
/// Success when the input ends; failure if the limits cannot be set or the protocol is violated.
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
    let pipe = Pipe::standard();
    if confine::no_more_processes().is_err() || pipe.greet().is_err() {
        return false;
    }
    let mut module = CompiledModule::default();
    loop {
        match pipe.next() {
            Ok(Some(ToHost::Module(text))) => module = CompiledModule::new(text),
            Ok(Some(ToHost::Run { call, time_ms, known })) => {
                let mut state = CallState::new(&call, pipe.clone(), time_ms);
                state.tables.know(known);
                let answer = script::run(state, &mut module, &call);
                if pipe.answer(answer).is_err() {
                    return false;
                }
            }
            Ok(None) => return true,
            Ok(Some(_)) | Err(_) => return false,
        }
    }
}

// The state of one call.

/// Handle to the state that the host functions use; clones share it.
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
    /// True while the module is evaluated. Its top-level code has no access to tables.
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

    /// Creates a state without tables, for loading a module that is not called.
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

    /// Records an effect.
    ///
    /// # Errors
    /// The text of an exception if the script exceeds the limits of effects.
    fn push_effect(&self, effect: Effect) -> Result<(), String> {
        self.with(|state| {
            if state.effects.len() >= limits::EFFECTS {
                return Err(format!("a script may trigger at most {} things", limits::EFFECTS));
            }
            state.effect_bytes += effect.size();
            if state.effect_bytes > limits::WRITE_BYTES {
                return Err(format!(
                    "what a script triggers may have at most {} bytes",
                    limits::WRITE_BYTES
                ));
            }
            state.effects.push(effect);
            Ok(())
        })
    }
}

// The module of this process: compiled by its first call, and loaded by each one, or kept.

/// Modules by name, in the engine's compiled form.
type Bytecode = Bundle<&'static [(&'static str, &'static [u8])]>;

/// The text of a module, and its compiled form once a call has needed it.
///
/// A call that compiles leaves no trace in the interpreter that runs the module. So the first call has the same memory at its
/// disposal as all later ones, here and on other nodes.
#[derive(Default)]
struct CompiledModule {
    text: String,
    bytecode: Option<Bytecode>,
    /// Whether a call leaves the module as it was, so that the next one can use the same interpreter.
    is_stateless: bool,
    /// The interpreters of the last calls of a stateless module, one for each access to tables.
    evaluated: Vec<EvaluatedModule>,
}

impl CompiledModule {
    fn new(text: String) -> Self {
        // They change none of their own objects when they decide. Others might, and members vote them, so each of their calls has a
        // new interpreter.
        let is_stateless = text == DEFAULT_CONSTITUTION || is_earlier_constitution(&text);
        Self {
            text,
            bytecode: None,
            is_stateless,
            evaluated: Vec::new(),
        }
    }

    /// Declares the module in `ctx`. `compiler` is an interpreter that is not used for anything else.
    ///
    /// # Errors
    /// [`Failure::Compile`] if the text is no module.
    fn declare<'js>(
        &mut self,
        ctx: &Ctx<'js>,
        name: &str,
        compiler: impl FnOnce() -> Result<Interpreter, Failure>,
    ) -> Result<Module<'js, Declared>, Failure> {
        let is_compiled = |bytecode: &Bytecode| bytecode.iter().any(|(compiled, _)| *compiled == name);
        let mut bytecode = match self.bytecode {
            Some(bytecode) if is_compiled(&bytecode) => bytecode,
            // Ballots of several members can have one text. Stack traces show whose it is.
            Some(_) => return declare_text(ctx, name, &self.text),
            None => *self.bytecode.insert(compile(&compiler()?, name, &self.text)?),
        };
        bytecode.load(ctx, name, None).catch(ctx).map_err(Failure::from)
    }
}

/// Compiles a module. The result lives as long as the process, which has no other module.
fn compile(compiler: &Interpreter, name: &str, text: &str) -> Result<Bytecode, Failure> {
    let bytecode = compiler.with(|ctx| {
        let module = declare_text(ctx, name, text)?;
        module.write(WriteOptions::default()).catch(ctx).map_err(Failure::from)
    })?;
    let module: (&'static str, &'static [u8]) = (name.to_owned().leak(), bytecode.leak());
    Ok(Bundle(Box::leak(Box::new([module]))))
}

/// Compiles a module in the interpreter that will run it.
///
/// # Errors
/// [`Failure::Compile`] if the text is no module.
fn declare_text<'js>(ctx: &Ctx<'js>, name: &str, text: &str) -> Result<Module<'js, Declared>, Failure> {
    Module::declare(ctx.clone(), name, text)
        .catch(ctx)
        .map_err(|error| match Failure::from(error) {
            Failure::Threw { reason, .. } => Failure::Compile { reason },
            other => other,
        })
}
