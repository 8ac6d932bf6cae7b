//! Reads an export line by line. Refuses what the server would refuse, and lines that are missing, repeated or out of order.

use std::cmp::Reverse;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_client::{ContentKind, Settings};
use ursula_common::clock::SystemClock;
use ursula_common::json::compact;
use ursula_common::limits::{
    APPEND_BYTES_MAX, CONTENT_TYPE_BYTES_MAX, JSON_DEPTH_MAX, RETENTION_BYTES_MAX, SNAPSHOTS_MAX, TTL_SECONDS_MAX,
};
use ursula_common::{AttributePatch, Attributes, Clock, ContentType, StreamName};

use super::source::{LinePosition, Source};
use crate::cluster::paint::size;
use crate::failure::Failure;
use crate::stream::archive::{
    Beginning, Description, Gap, Kind, Record, SnapshotPart, Totals, VERSION, beginning, position,
};
use crate::stream::copy::Snapshot;
use crate::stream::messages::MESSAGE_BYTES_MAX;
use crate::stream::snapshot::SNAPSHOT_BYTES_MAX;
use crate::time_flag::date_of;

const NO_EXPORT: &str = "the input is no export: `ursula stream export` begins with a line of the kind \"export\"";
const CUT_OFF: &str = "the export is cut off";
/// The most white space between two items. Without a limit, an endless input could fill the temporary file.
const BLANK_BYTES_MAX: usize = 1 << 20;

/// What an export contains.
pub(super) enum Item {
    Stream(Box<Wanted>),
    /// A record of the last stream.
    Record(Stored),
    /// A snapshot that covers the last stream up to its last record.
    Snapshot(Snapshot),
}

/// A record in its stored form: a message of JSON has no white space, and a comma after it.
pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    /// Whether the record before it has the same time, and so may be of the same append.
    pub(super) has_last_time: bool,
}

/// Orders streams by their last append.
pub(super) type Activity = (Option<OffsetDateTime>, Reverse<Option<u64>>);

/// A stream as it is to be created.
pub(super) struct Wanted {
    pub(super) name: String,
    pub(super) content_type: ContentType,
    pub(super) settings: Settings,
    /// In their stored form.
    pub(super) attributes: Box<RawValue>,
    pub(super) is_closed: bool,
    /// Where the exported stream begins and ends.
    pub(super) positions: Range<u64>,
    pub(super) activity: Activity,
    /// The number of its pending timers, which the copy does not get.
    pub(super) timers: u64,
}

pub(super) struct Parser {
    source: Source,
    new_prefix: Option<String>,
    keeps_settings: bool,
    /// The place of the last value.
    place: LinePosition,
    version: u64,
    /// Whether the items end with one stream, which a first pass has found.
    reads_one: bool,
    /// The prefix of the export; `None` before its first line.
    prefix: Option<String>,
    current: Option<Current>,
    totals: Totals,
    has_ended: bool,
}

/// The stream whose records follow.
struct Current {
    name: String,
    kind: ContentKind,
    /// The positions of the next record and of the end, in the exported stream.
    at: u64,
    tail: u64,
    /// The time of the last record.
    time: Option<String>,
    has_snapshot_here: bool,
    /// The last part of a snapshot that has more of them, and its bytes so far.
    partial: Option<(SnapshotPart, Vec<u8>)>,
}

impl Parser {
    pub(super) fn new(source: Source, new_prefix: Option<String>, keeps_settings: bool) -> Parser {
        Parser {
            source,
            new_prefix,
            keeps_settings,
            place: LinePosition::default(),
            version: VERSION,
            reads_one: false,
            prefix: None,
            current: None,
            totals: Totals::default(),
            has_ended: false,
        }
    }

    /// The place of the last item.
    pub(super) fn place(&self) -> LinePosition {
        self.place
    }

    /// Whether the version of the export has the snapshots of its streams.
    pub(super) fn has_snapshots(&self) -> bool {
        self.version > 1
    }

    /// The gaps so far, which are no items.
    pub(super) fn gaps(&self) -> u64 {
        self.totals.gaps
    }

    /// Goes back to the place of a stream. The items then end with that stream.
    pub(super) fn repeat(&mut self, stream: LinePosition) -> Result<(), Failure> {
        (self.reads_one, self.current, self.has_ended) = (true, None, false);
        self.source.seek(stream)
    }

    /// The next item; `None` after the last line of a complete export.
    pub(super) async fn next(&mut self) -> Result<Option<Item>, Failure> {
        let mut blank_bytes = 0;
        while !(self.reads_one && self.has_ended) {
            let place = self.source.place();
            let line = match self.source.value().await? {
                Some(line) => line,
                None if self.has_ended => break,
                None if self.prefix.is_none() => return Err(Failure::refused("the input is empty")),
                None => {
                    let last = self.place.line.max(place.line - 1);
                    let text = format!("{CUT_OFF} after line {last}: its last line must be of the kind \"end\"");
                    return Err(Failure::refused(text));
                }
            };
            self.place = place;
            blank_bytes += if line.trim_ascii().is_empty() { line.len() } else { 0 };
            if blank_bytes > BLANK_BYTES_MAX {
                return Err(Failure::refused(format!("line {}: the input goes on with empty lines", place.line)));
            }

            let item = self.item(&line).map_err(|why| Failure::refused(format!("line {}: {why}", place.line)))?;
            if item.is_some() {
                return Ok(item);
            }
        }
        Ok(None)
    }

    /// `None` for a line that completes no item.
    fn item(&mut self, line: &[u8]) -> Result<Option<Item>, String> {
        if line.trim_ascii().is_empty() {
            return Ok(None);
        }
        if self.has_ended {
            return Err("the export has ended before this line: import one export at a time".to_owned());
        }
        if self.prefix.is_none() {
            return self.begin(line).map(|()| None);
        }
        let kind = match parsed::<Kind<'_>>(line) {
            Err(why) if !line.ends_with(b"\n") => return Err(format!("{CUT_OFF} within this line ({why})")),
            kind => kind?.kind,
        };
        if kind != "snapshot" && self.current.as_ref().is_some_and(|current| current.partial.is_some()) {
            return Err("the last parts of a snapshot are missing before this line".to_owned());
        }
        match &*kind {
            "stream" | "end" if self.reads_one && self.current.is_some() => {
                self.has_ended = true;
                self.check_complete().map(|()| None)
            }
            "stream" => self.stream(parsed(line)?).map(|wanted| Some(Item::Stream(Box::new(wanted)))),
            "record" => self.record(parsed(line)?).map(|stored| Some(Item::Record(stored))),
            "gap" => self.gap(&parsed(line)?).map(|()| None),
            "snapshot" => self.snapshot(parsed(line)?).map(|whole| whole.map(Item::Snapshot)),
            "end" => self.end(parsed(line)?).map(|()| None),
            "export" => Err(format!("{CUT_OFF}, and another one begins")),
            other => Err(format!("the kind {other:?} is unknown")),
        }
    }

    fn begin(&mut self, line: &[u8]) -> Result<(), String> {
        if !parsed::<Kind<'_>>(line).is_ok_and(|first| first.kind == "export") {
            return Err(match line.trim_ascii_start().starts_with(b"[") {
                true => format!("{NO_EXPORT}, not with an array; `jq -c '.[]'` turns an array into lines"),
                false => NO_EXPORT.to_owned(),
            });
        }
        let Beginning { version, prefix, .. } = parsed(line)?;
        if !(1..=VERSION).contains(&version) {
            return Err(format!("the export has version {version}, and this program reads versions 1 to {VERSION}"));
        }
        (self.version, self.prefix) = (version, Some(prefix));
        Ok(())
    }

    fn stream(&mut self, found: Description) -> Result<Wanted, String> {
        self.check_complete()?;
        // The order shows without a list of all names that no stream is there twice.
        if let Some(before) = self.current.as_ref().filter(|before| before.name >= found.stream) {
            return Err(format!("{} follows {}, but streams must be sorted by name", found.stream, before.name));
        }
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let rest = found.stream.strip_prefix(prefix);
        let rest = rest.ok_or_else(|| format!("{} lacks the prefix of the export, {prefix}", found.stream))?;
        let name = format!("{}{rest}", self.new_prefix.as_deref().unwrap_or(prefix));
        check_name(&name).map_err(|why| format!("{name}: {why}"))?;
        let content_type = content_type_of(&found.content_type)?;
        let mut settings = if self.keeps_settings { found.settings.settings() } else { Settings::default() };
        check_settings(&settings)
            .map_err(|why| format!("{name}: {why}; --no-settings imports streams without them"))?;
        if self.keeps_settings && settings.expires_at.is_none() {
            // The default lifetime of the bucket must not apply to a stream that had none.
            settings.ttl.get_or_insert(Settings::NO_TTL);
        }

        let attributes =
            attributes_of(&found.attributes).map_err(|why| format!("the attributes are refused: {why}"))?;
        let (at, tail) = (beginning(found.earliest.as_ref())?, position(&found.tail.to_string())?);
        if at > tail {
            return Err(format!("{name} begins after its tail"));
        }
        let time = |text: String| OffsetDateTime::parse(&text, &Rfc3339).map_err(|_| format!("{text:?} is no time"));
        let activity = (found.appended_at.map(time).transpose()?, Reverse(found.recent_rank));
        let kind = ContentKind::of(&found.content_type);
        self.current =
            Some(Current { name: found.stream, kind, at, tail, time: None, has_snapshot_here: false, partial: None });
        self.totals.streams += 1;
        let settings = Settings { content_type: Some(found.content_type), ..settings };
        Ok(Wanted {
            name,
            content_type,
            settings,
            attributes,
            is_closed: found.closed,
            positions: at..tail,
            activity,
            timers: found.timers.len() as u64,
        })
    }

    fn record(&mut self, record: Record<'_>) -> Result<Stored, String> {
        let Some(current) = self.current.as_mut().filter(|current| current.name == record.stream) else {
            return Err(format!("the record does not follow the line of its stream {:?}", record.stream));
        };
        let (offset, next) = (position(&record.offset)?, position(&record.next)?);
        if offset != current.at {
            return Err(format!(
                "the record at {} does not continue its stream: lines are missing, repeated or out of order",
                record.offset
            ));
        }
        if next <= offset || next > current.tail {
            return Err(format!(
                "the end of the record, {}, is not between its offset and the tail of its stream",
                record.next
            ));
        }
        let has_last_time = current.time == record.time;
        (current.at, current.time, current.has_snapshot_here) = (next, record.time, false);
        self.totals.records += 1;
        let bytes = match (current.kind, record.data, &record.base64) {
            (ContentKind::Json, Some(message), None) => stored_message(message.get())?,
            (ContentKind::Json, ..) => return Err("a record of a JSON stream needs `data`, and no `base64`".to_owned()),
            (_, Some(text), None) => serde_json::from_str::<String>(text.get())
                .map_err(|_| "`data` must be a string of Unicode, because the stream is not JSON")?
                .into_bytes(),
            (_, None, Some(bytes)) => {
                STANDARD.decode(bytes).map_err(|error| format!("`base64` is not valid: {error}"))?
            }
            _ => return Err("a record needs either `data` or `base64`".to_owned()),
        };
        match bytes.len() {
            0 => Err("the record is empty".to_owned()),
            1..=APPEND_BYTES_MAX => Ok(Stored { bytes, has_last_time }),
            _ => Err(too_long()),
        }
    }

    /// The copy gets nothing for a gap.
    fn gap(&mut self, gap: &Gap) -> Result<(), String> {
        let (offset, next) = (position(&gap.offset.to_string())?, position(&gap.next.to_string())?);
        let fits = |current: &&mut Current| {
            current.name == gap.stream && current.at == offset && (offset + 1..=current.tail).contains(&next)
        };
        let Some(current) = self.current.as_mut().filter(fits) else {
            return Err(format!("the gap at {} does not continue its stream {:?}", gap.offset, gap.stream));
        };

        (current.at, current.time) = (next, None);
        self.totals.gaps += 1;
        Ok(())
    }

    /// `None` if more parts follow.
    fn snapshot(&mut self, mut line: SnapshotPart) -> Result<Option<Snapshot>, String> {
        let Some(current) = self.current.as_mut().filter(|current| current.name == line.stream) else {
            return Err(format!("the snapshot does not follow the line of its stream {:?}", line.stream));
        };
        let (is_next, mut data) = match current.partial.take() {
            Some((last, data)) => (line.part == last.part + 1 && line.bytes == last.bytes, data),
            None => (line.part == 0 && !current.has_snapshot_here, Vec::new()),
        };
        if !is_next || position(&line.offset.to_string())? != current.at {
            return Err(format!(
                "the snapshot at {} does not continue its stream: lines are missing, repeated or out of order",
                line.offset
            ));
        }
        content_type_of(&line.content_type)?;
        if line.bytes > SNAPSHOT_BYTES_MAX as u64 {
            return Err(format!("the snapshot is longer than {}", size(SNAPSHOT_BYTES_MAX as u64)));
        }
        let part = std::mem::take(&mut line.base64);
        STANDARD.decode_vec(part, &mut data).map_err(|error| format!("`base64` is not valid: {error}"))?;
        if (data.len() as u64) < line.bytes {
            current.partial = Some((line, data));
            return Ok(None);
        }
        if data.len() as u64 > line.bytes {
            return Err(format!("the snapshot should have {} bytes, but has {}", line.bytes, data.len()));
        }
        current.has_snapshot_here = true;
        self.totals.snapshots += 1;
        Ok(Some(Snapshot { content_type: line.content_type, data: data.into() }))
    }

    fn end(&mut self, totals: Totals) -> Result<(), String> {
        self.check_complete()?;
        if totals != self.totals {
            return Err(format!("the export should have {}, but has {}", totals.text(), self.totals.text()));
        }
        self.has_ended = true;
        Ok(())
    }

    fn check_complete(&self) -> Result<(), String> {
        match self.current.as_ref().filter(|current| current.at != current.tail) {
            Some(current) => Err(format!("the last records of {} are missing before this line", current.name)),
            None => Ok(()),
        }
    }
}

fn parsed<'a, T: Deserialize<'a>>(line: &'a [u8]) -> Result<T, String> {
    let text = str::from_utf8(line).map_err(|_| "not UTF-8: save the file as UTF-8")?;
    if !text.trim_ascii_start().starts_with('{') {
        return Err("not a JSON object".to_owned());
    }
    serde_json::from_str(text.trim_ascii_end()).map_err(|error| {
        let what = if error.is_data() { "" } else { "not JSON: " };
        let why = error.to_string().replace(" at line 1 column ", " at column ");
        format!("{what}{}", why.replace(" at line ", " in this object, at its line "))
    })
}

fn check_name(name: &str) -> Result<(), String> {
    StreamName::parse(name).map_err(|error| error.to_string())?;
    match name.split('/').collect::<Vec<_>>()[..] {
        [_, .., "snapshot" | "bootstrap"] | [_, .., "snapshot", _] => {
            Err("a name cannot end in `/snapshot`, `/snapshot/<x>` or `/bootstrap`".to_owned())
        }
        _ => Ok(()),
    }
}

fn content_type_of(text: &str) -> Result<ContentType, String> {
    let parsed = ContentType::parse(text);
    let fits = text.len() <= CONTENT_TYPE_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    if fits && parsed.as_str() == text { Ok(parsed) } else { Err(format!("{text:?} is no content type")) }
}

fn attributes_of(found: &RawValue) -> Result<Box<RawValue>, Box<dyn std::error::Error>> {
    let stored = Attributes::default().patched(&AttributePatch::parse(found.get().as_bytes())?)?;
    Ok(RawValue::from_string(stored.as_str().to_owned())?)
}

fn check_settings(settings: &Settings) -> Result<(), String> {
    let is_out_of_range =
        [settings.ttl, settings.max_age].iter().flatten().any(|time| !(1..=TTL_SECONDS_MAX).contains(&time.as_secs()))
            || settings.max_bytes.is_some_and(|bytes| !(1..=RETENTION_BYTES_MAX).contains(&bytes))
            || settings.max_snapshots.is_some_and(|count| !(1..=SNAPSHOTS_MAX.into()).contains(&count));
    if is_out_of_range {
        return Err("one of its settings is out of range".to_owned());
    }
    let Some(end) = &settings.expires_at else { return Ok(()) };
    match OffsetDateTime::parse(end, &Rfc3339) {
        Err(_) => Err(format!("{end:?} in its settings is no time")),
        Ok(_) if settings.ttl.is_some() => Err("its settings have two lifetimes".to_owned()),
        Ok(time) if time <= date_of(SystemClock.now()) => Err(format!("by its settings it has expired at {end}")),
        Ok(_) => Ok(()),
    }
}

/// Valid JSON as the server stores it.
fn stored_message(json: &str) -> Result<Vec<u8>, String> {
    let mut stored =
        compact(json.as_bytes()).ok_or_else(|| format!("the message has more than {JSON_DEPTH_MAX} levels"))?;
    // An array needs brackets around it to stay one message. Any other message can be sent alone.
    if stored.len() > MESSAGE_BYTES_MAX + usize::from(!json.starts_with('[')) {
        return Err(too_long());
    }
    stored.push(b',');
    Ok(stored)
}

fn too_long() -> String {
    format!("the record is longer than {}", size(APPEND_BYTES_MAX as u64))
}
