//! The type parameters of openraft.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use ursula_stream_core::{Answer, Command, Proposed, decode_batch};

openraft::declare_raft_types!(
    /// The types of one group.
    pub(crate) TypeConfig:
        D = Batch,
        R = Answers,
        Node = openraft::impls::EmptyNode,
        AsyncRuntime = super::runtime::Runtime,
);

/// The commands of one entry, encoded. Clones share the bytes: log, network and state machine use the same.
#[derive(Clone)]
pub(crate) struct Batch(Rc<Content>);

struct Content {
    encoded: Bytes,
    /// The commands of a batch that was proposed here, until they are applied.
    commands: RefCell<Option<Vec<Command>>>,
}

impl Batch {
    /// Encodes proposed commands. Their bodies become slices of the encoding.
    pub(super) fn new(proposed: Proposed) -> Batch {
        let (encoded, commands) = proposed.encode();
        Batch(Rc::new(Content { encoded, commands: RefCell::new(Some(commands)) }))
    }

    /// A batch from a log or a leader. It is decoded when it is applied.
    pub(super) fn from_encoded(encoded: Bytes) -> Batch {
        Batch(Rc::new(Content { encoded, commands: RefCell::default() }))
    }

    /// In the encoding of `stream-core`.
    pub(super) fn encoded(&self) -> &Bytes {
        &self.0.encoded
    }

    /// The commands. Their bodies are slices of [`Batch::encoded`].
    ///
    /// # Errors
    /// If the bytes are damaged or of a later version.
    pub(super) fn commands(&self) -> io::Result<Vec<Command>> {
        match self.0.commands.take() {
            Some(commands) => Ok(commands),
            None => decode_batch(self.0.encoded.clone()).map_err(io::Error::other),
        }
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.0.encoded.len())
    }
}

/// One answer for each command of an entry; none for entries without commands.
#[derive(Debug, Default)]
pub(crate) struct Answers(Vec<Answer>);

impl Answers {
    pub(super) fn new(answers: Vec<Answer>) -> Answers {
        Answers(answers)
    }

    pub(super) fn into_inner(self) -> Vec<Answer> {
        self.0
    }
}
