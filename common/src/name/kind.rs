//! The kinds of streams, and who sees each. A new kind needs an answer in each match here.

/// What a stream is for. Its stored name tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamKind {
    /// A client has named it.
    Client,
    /// It holds the bytes of a snapshot.
    Companion,
    /// It holds state of the gateways.
    Internal,
    /// It was deleted, and can be undeleted.
    SoftDeleted,
}

impl StreamKind {
    /// Whether clients see such streams.
    pub fn is_visible(self) -> bool {
        match self {
            StreamKind::Client => true,
            StreamKind::Companion | StreamKind::Internal | StreamKind::SoftDeleted => false,
        }
    }

    /// Whether gateways get such streams in lists of names and in feeds of changes. They pass on only the visible ones.
    pub fn is_announced(self) -> bool {
        match self {
            StreamKind::Client | StreamKind::Internal => true,
            StreamKind::Companion | StreamKind::SoftDeleted => false,
        }
    }
}
