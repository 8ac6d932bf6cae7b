//! Names of internal streams, in which gateways keep the state of the server: `~ds/<kind>/<id>/bootstrap`.

use super::{InvalidName, StreamName};

const BEGIN: &str = "~ds/";
/// Paths with this end are routes, so no client has ever created such a stream.
const END: &str = "/bootstrap";

/// What an internal stream holds. `docs/formats/subscriptions.md` and `docs/formats/folds.md` describe the contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalKind {
    /// The log of a subscription.
    Subscription,
    /// The mark of a bucket that has had subscriptions.
    SubscribedBucket,
    /// The lease of the gateway that wakes workers.
    Waker,
    /// The keys that sign webhooks.
    WebhookKeys,
    /// The folds of a bucket.
    FoldTable,
    /// The module of a fold.
    FoldModule,
    /// No stream: what replaces the name of a fork where that must not stay.
    AnonymousFork,
}

impl InternalKind {
    const ALL: [InternalKind; 7] = [
        InternalKind::Subscription,
        InternalKind::SubscribedBucket,
        InternalKind::Waker,
        InternalKind::WebhookKeys,
        InternalKind::FoldTable,
        InternalKind::FoldModule,
        InternalKind::AnonymousFork,
    ];

    /// Stored, as a part of names.
    fn text(self) -> &'static str {
        match self {
            InternalKind::Subscription => "subscriptions",
            InternalKind::SubscribedBucket => "subscribed",
            InternalKind::Waker => "waker",
            InternalKind::WebhookKeys => "webhook-keys",
            InternalKind::FoldTable => "folds",
            InternalKind::FoldModule => "fold-modules",
            InternalKind::AnonymousFork => "fork",
        }
    }

    /// The kind of a stream, or of the stream that a companion belongs to; `None` for those of clients.
    pub fn of(name: &StreamName) -> Option<InternalKind> {
        // The first check is enough for nearly all names, and much cheaper.
        let owner = name.0.starts_with(BEGIN).then(|| name.owner())?;
        InternalKind::ALL.into_iter().find(|kind| kind.id_in(owner).is_some())
    }

    /// The name of the stream of this kind with an id.
    ///
    /// # Errors
    /// If the id is no valid part of a name, or too long.
    pub fn name(self, id: &str) -> Result<StreamName, InvalidName> {
        StreamName::parse_stored(&format!("{}{id}{END}", self.prefix()))
    }

    /// The beginning of the names of all streams of this kind.
    pub fn prefix(self) -> String {
        format!("{BEGIN}{}/", self.text())
    }

    /// The id of a stream of this kind.
    pub fn id(self, name: &StreamName) -> Option<&str> {
        self.id_in(&name.0)
    }

    fn id_in(self, name: &str) -> Option<&str> {
        name.strip_prefix(BEGIN)?.strip_prefix(self.text())?.strip_prefix('/')?.strip_suffix(END)
    }
}

/// Whether a name is reserved for internal streams.
pub fn is_internal(name: &str) -> bool {
    name.starts_with(BEGIN) && name.ends_with(END)
}
