//! The subcommands of `ursula stream` and their flags. Runs nothing.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::value::RawValue;
use ursula_client::{CreateOptions, Error, Offset};
use ursula_common::units::{self, UnitError};

use super::{
    append, attributes, deleted, diff, erase, export, first, grep, import, list, read, retention, snapshot, state,
    timers,
};
use crate::format::Format;
use crate::time_flag;

// Not a doc comment, which would become help: the subcommands that need only the HTTP API.
#[derive(Debug, Subcommand)]
#[expect(missing_docs, private_interfaces, reason = "other crates only parse it, and pass it to `run`")]
pub enum StreamCommand {
    /// List the streams of a bucket, one per line: by name or by their last append, with details or as folders.
    Ls {
        #[command(flatten)]
        flags: list::ListFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Create a stream, unless it exists with the same settings. It holds bytes, unless --content-type says otherwise.
    Create {
        /// Name of the stream.
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        report: Report,
    },
    /// Append one record, or one record per line of the input.
    Append {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: append::AppendFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Print a stream from an offset or a time to its tail; a JSON stream with one message per line.
    Read {
        /// The name of the stream.
        name: String,
        /// First offset: one that the server returned, or -1 for the beginning.
        #[arg(long, default_value = "-1", allow_hyphen_values = true)]
        offset: String,
        #[command(flatten)]
        selection: read::SelectionFlags,
        #[command(flatten)]
        flags: read::ReadFlags,
    },
    /// Print new content as it arrives, until the stream is closed or Ctrl-C.
    Tail {
        /// The name of the stream.
        #[arg(required_unless_present = "prefix")]
        name: Option<String>,
        /// Follow all streams with this prefix, also new ones. Each line has a stream, a time and a message.
        #[arg(long, conflicts_with_all = ["name", "last"])]
        prefix: Option<String>,
        /// First offset: one that the server returned, -1 for the beginning, or now.
        #[arg(long, default_value = "now", allow_hyphen_values = true)]
        offset: String,
        #[command(flatten)]
        selection: read::SelectionFlags,
    },
    /// Print the messages that have a text or match conditions, of one stream or of many.
    Grep {
        #[command(flatten)]
        flags: grep::GrepFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show where two streams differ. Exits with 0 if they are equal, with 1 if they differ, and with 2 after a failure.
    Diff {
        #[command(flatten)]
        flags: diff::DiffFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Print the first event after which the state of a stream meets conditions.
    First {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: first::FirstFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show the attributes of a stream, or change them with a patch.
    Attributes {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: attributes::AttributeFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Let the server append, change attributes or close later. Replaces a pending timer with the same id.
    SetTimer {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: timers::TimerFlags,
        #[command(flatten)]
        report: Report,
    },
    /// List the pending timers of a stream, one per line, the earliest first.
    Timers {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Cancel a timer, if it is pending.
    CancelTimer {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: timers::ChangeFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Print streams with their offsets, times, attributes and snapshots, as one JSON object per line.
    Export {
        #[command(flatten)]
        flags: export::ExportFlags,
    },
    /// Create the streams of an export. Can be repeated: it stores only what is missing.
    Import {
        #[command(flatten)]
        flags: import::ImportFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Print the newest snapshot of a stream, or an earlier one.
    Snapshot {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        wanted: snapshot::WantedFlags,
    },
    /// Print the state that a fold of the bucket computes from a stream, now or at an earlier position. --fold previews a
    /// built-in fold instead.
    State {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        wanted: state::WantedFlags,
    },
    /// List the snapshots of a stream, one per line, the oldest first.
    Snapshots {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Store a snapshot of a stream: the state that a client computed from it, up to an offset.
    Publish {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: snapshot::PublishFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show the properties of a stream.
    Head {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Close a stream, so that it accepts no more appends.
    Close {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Delete a stream and its content.
    Delete {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Bring back a soft-deleted stream.
    Undelete {
        #[command(flatten)]
        flags: deleted::UndeleteFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Remove streams for good, also from disks and from the object store. This cannot be undone.
    Erase {
        #[command(flatten)]
        flags: erase::EraseFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show whether an erasure is done, or wait for that.
    Erasure {
        /// The id that `erase` printed.
        id: String,
        #[command(flatten)]
        wait: erase::WaitFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Change the lifetime or the retention of existing streams. A stricter rule shows what it would remove, and asks.
    Retention {
        #[command(flatten)]
        flags: retention::RetentionFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Delete the beginning of a stream.
    Trim {
        /// The name of the stream.
        name: String,
        /// First offset to keep.
        #[arg(long, value_name = "OFFSET")]
        before: String,
        /// Trim also if the state of the stream's fold cannot be saved first, and so becomes incomplete.
        #[arg(long)]
        lose_state: bool,
        #[command(flatten)]
        report: Report,
    },
}

/// The flag of the output format.
#[derive(Debug, Clone, Args)]
pub struct Report {
    /// Output format. With json, one object on standard output, or for lists one per line.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

/// Settings of a new stream; each is a header.
#[derive(Debug, Args)]
pub(super) struct Settings {
    /// Content type. A stream of application/json has messages, any other stream has bytes. The default is
    /// application/octet-stream, or the type of the source of a fork; the client libraries create and expect application/json.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Delete the stream when it was not used for this time. With `none` it stays, whatever the default of its bucket.
    #[arg(long, value_name = "SECONDS", value_parser = ttl_of)]
    ttl: Option<Duration>,
    /// Delete the stream at this time, such as 2030-01-31T12:00:00Z, 14:32Z or 10m (from now).
    #[arg(long, value_name = "TIME", conflicts_with = "ttl", value_parser = time_flag::future)]
    expires_at: Option<String>,
    /// Delete records that are older.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds)]
    max_age: Option<u64>,
    /// Delete the oldest records when the stream is larger.
    #[arg(long, value_name = "BYTES", value_parser = units::bytes)]
    max_bytes: Option<u64>,
    /// Keep this many snapshots instead of one.
    #[arg(long, value_name = "NUMBER")]
    max_snapshots: Option<u8>,
    /// Let this fold of the bucket compute the state of the stream.
    #[arg(long, value_name = "NAME")]
    fold: Option<String>,
    /// Create a fork of this stream, which is in the same bucket.
    #[arg(long, value_name = "NAME")]
    fork_of: Option<String>,
    /// Fork at this offset instead of the tail.
    #[arg(long, value_name = "OFFSET", requires = "fork_of")]
    fork_offset: Option<String>,
    /// A JSON object that describes the stream, such as '{"user":"ada"}'. Ignored if the stream exists.
    #[arg(long, value_name = "JSON", value_parser = attributes::object_of)]
    pub(super) attributes: Option<Box<RawValue>>,
}

impl Settings {
    /// Whether the server chooses the type, which is then that of bytes.
    pub(super) fn has_default_type(&self) -> bool {
        self.content_type.is_none() && self.fork_of.is_none()
    }

    pub(super) fn for_client(&self) -> Result<CreateOptions, Error> {
        let options = CreateOptions::new(ursula_client::Settings {
            content_type: self.content_type.clone(),
            ttl: self.ttl,
            expires_at: self.expires_at.clone(),
            max_age: self.max_age.map(Duration::from_secs),
            max_bytes: self.max_bytes,
            max_snapshots: self.max_snapshots.map(u32::from),
            fold: self.fold.clone(),
            fork_of: self.fork_of.clone(),
            fork_offset: self.fork_offset.as_deref().map(Offset::from),
            ..ursula_client::Settings::default()
        });
        self.attributes.iter().try_fold(options, CreateOptions::attributes)
    }
}

fn ttl_of(text: &str) -> Result<Duration, UnitError> {
    match text {
        "none" => Ok(ursula_client::Settings::NO_TTL),
        seconds => units::seconds(seconds).map(Duration::from_secs),
    }
}

impl StreamCommand {
    /// The stream that the command creates or needs.
    pub(super) fn stream_name(&self) -> Option<&str> {
        match self {
            StreamCommand::Create { name, .. }
            | StreamCommand::Append { name, .. }
            | StreamCommand::Read { name, .. }
            | StreamCommand::Attributes { name, .. }
            | StreamCommand::SetTimer { name, .. }
            | StreamCommand::Timers { name, .. }
            | StreamCommand::CancelTimer { name, .. }
            | StreamCommand::Snapshot { name, .. }
            | StreamCommand::State { name, .. }
            | StreamCommand::First { name, .. }
            | StreamCommand::Snapshots { name, .. }
            | StreamCommand::Publish { name, .. }
            | StreamCommand::Head { name, .. }
            | StreamCommand::Close { name, .. }
            | StreamCommand::Delete { name, .. }
            | StreamCommand::Trim { name, .. } => Some(name),
            StreamCommand::Tail { name, .. } => name.as_deref(),
            StreamCommand::Retention { flags, .. } => flags.name.as_deref(),
            StreamCommand::Grep { flags, .. } => flags.stream.as_deref(),
            StreamCommand::Ls { .. }
            | StreamCommand::Diff { .. }
            | StreamCommand::Export { .. }
            | StreamCommand::Import { .. }
            | StreamCommand::Undelete { .. }
            | StreamCommand::Erase { .. }
            | StreamCommand::Erasure { .. } => None,
        }
    }

    /// The values of flags for times that the server checks.
    pub(super) fn times(&self) -> Vec<&str> {
        let times = match self {
            StreamCommand::Read { selection, flags, .. } => vec![&selection.at, &flags.until],
            StreamCommand::Tail { selection, .. } => vec![&selection.at],
            StreamCommand::Snapshot { wanted, .. } => vec![&wanted.at],
            StreamCommand::State { wanted, .. } => vec![&wanted.at],
            _ => Vec::new(),
        };

        times.into_iter().filter_map(Option::as_deref).collect()
    }

    /// The output format. Commands that print content have none.
    pub(super) fn report(&self) -> Option<&Report> {
        match self {
            StreamCommand::Read { .. }
            | StreamCommand::Tail { .. }
            | StreamCommand::Export { .. }
            | StreamCommand::Snapshot { .. }
            | StreamCommand::State { .. } => None,
            StreamCommand::Ls { report, .. }
            | StreamCommand::Grep { report, .. }
            | StreamCommand::Diff { report, .. }
            | StreamCommand::First { report, .. }
            | StreamCommand::Attributes { report, .. }
            | StreamCommand::SetTimer { report, .. }
            | StreamCommand::Timers { report, .. }
            | StreamCommand::CancelTimer { report, .. }
            | StreamCommand::Import { report, .. }
            | StreamCommand::Snapshots { report, .. }
            | StreamCommand::Create { report, .. }
            | StreamCommand::Append { report, .. }
            | StreamCommand::Publish { report, .. }
            | StreamCommand::Head { report, .. }
            | StreamCommand::Close { report, .. }
            | StreamCommand::Delete { report, .. }
            | StreamCommand::Undelete { report, .. }
            | StreamCommand::Erase { report, .. }
            | StreamCommand::Erasure { report, .. }
            | StreamCommand::Retention { report, .. }
            | StreamCommand::Trim { report, .. } => Some(report),
        }
    }
}
