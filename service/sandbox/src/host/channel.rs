//! The script host's side of the pipe protocol ([`wire`]).

use std::{
    cell::{Cell, RefCell},
    io::{self, BufReader, ErrorKind, Stdin, Stdout},
    rc::Rc,
};

use crate::wire::{self, CallOutput, Failure, FromHost, HostRequest, PROTOCOL, ToHost};

/// The script host's connection to the service over standard input and output. Clones share the streams, because table
/// functions send requests while the main loop is running a script.
#[derive(Clone)]
pub(super) struct Pipe {
    ends: Rc<RefCell<(BufReader<Stdin>, Stdout)>>,
    broken: Rc<Cell<bool>>,
}

impl Pipe {
    pub(super) fn from_stdio() -> Self {
        let ends = (BufReader::new(io::stdin()), io::stdout());
        Self { ends: Rc::new(RefCell::new(ends)), broken: Rc::default() }
    }

    pub(super) fn greet(&self) -> io::Result<()> {
        self.send(&FromHost::Hello { protocol: PROTOCOL })
    }

    /// Receives the next message from the service, or `None` at the end of the input.
    pub(super) fn next(&self) -> io::Result<Option<ToHost>> {
        match self.receive() {
            Ok(message) => Ok(Some(message)),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) fn send_result(&self, answer: std::result::Result<CallOutput, Failure>) -> io::Result<()> {
        if self.broken.get() {
            return Err(ErrorKind::BrokenPipe.into());
        }
        self.send(&answer.map_or_else(FromHost::Failed, FromHost::Done))
    }

    /// Sends a request to the service and waits for the response. After an error, the pipe is permanently marked as
    /// broken.
    pub(super) fn ask(&self, question: HostRequest) -> io::Result<ToHost> {
        self.track(self.send(&FromHost::Ask(question)).and_then(|()| self.receive()))
    }

    /// Receives the next page of a table's entries.
    pub(super) fn next_page(&self) -> io::Result<ToHost> {
        self.track(self.receive())
    }

    fn track<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if result.is_err() {
            self.broken.set(true);
        }
        result
    }

    fn send(&self, message: &FromHost) -> io::Result<()> {
        wire::send(&mut self.ends.borrow_mut().1, message)
    }

    fn receive(&self) -> io::Result<ToHost> {
        wire::receive(&mut self.ends.borrow_mut().0)
    }
}
