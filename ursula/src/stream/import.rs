//! `ursula stream import`: creates the streams of an export. Reads its input twice: the first pass checks everything and changes
//! nothing, the second one stores what the server lacks. So an import can be repeated, and never replaces content.

mod parse;
mod present;
mod target;

use std::io::{Seek, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt};
use ursula_client::Client;
use ursula_common::encoding::Decoder;

use self::parse::{Item, Parser};
use self::target::{Pass, Target};
use super::archive::Totals;
use super::input::Input;
use super::terminal::{Meter, counted, printable};
use crate::cluster::failure::{End, Failure};
use crate::cluster::paint::size;

/// Size of one read of an input that is copied.
const COPY_BYTES: usize = 256 << 10;

/// Flags of `ursula stream import`.
#[derive(Debug, Args)]
pub(super) struct ImportFlags {
    /// File with the export. The default, and `-`, is standard input.
    file: Option<PathBuf>,
    /// Replace the prefix of the export by this one in all names.
    #[arg(long = "as", value_name = "PREFIX")]
    new_prefix: Option<String>,
    /// Create the streams without the lifetime, the retention and the fold that they had.
    #[arg(long)]
    no_settings: bool,
}

/// The result of a pass.
#[derive(Default)]
struct Counts {
    read: Totals,
    /// Streams and records that the server lacked.
    new: Totals,
}

/// Imports an export. Returns the result as text and as JSON.
pub(super) async fn import(client: &Client, flags: &ImportFlags) -> Result<(String, Value), Failure> {
    let mut meter = Meter::new(true);
    let unchanged = |failure| ending(failure, "nothing was imported");
    let file = open(flags.file.as_deref(), &mut meter).await.map_err(unchanged)?;
    let total = run(client, flags, &file, Pass::Check, None, &mut meter).await.map_err(unchanged)?.read;
    let stored = run(client, flags, &file, Pass::Store, Some(total), &mut meter).await;
    let Counts { read, new } =
        stored.map_err(|failure| ending(failure, "the import is incomplete: run it again to continue"))?;
    let mut text = format!("imported {} with {}", counted(read.streams, "stream"), counted(read.records, "record"));
    if new != read {
        let (streams, records) = (read.streams - new.streams, read.records - new.records);
        text +=
            &format!(", of which {} and {} existed already", counted(streams, "stream"), counted(records, "record"));
    }
    let value = json!({
        "streams": read.streams, "records": read.records, "new_streams": new.streams, "new_records": new.records,
    });
    Ok((text, value))
}

/// Reads the whole export once. `total` is what an earlier pass has found.
async fn run(
    client: &Client,
    flags: &ImportFlags,
    file: &std::fs::File,
    pass: Pass,
    total: Option<Totals>,
    meter: &mut Meter,
) -> Result<Counts, Failure> {
    let mut file = file.try_clone().map_err(unreadable)?;
    file.rewind().map_err(unreadable)?;
    let input = Input::new(tokio::fs::File::from_std(file), Some(Decoder::default()));
    let mut parser = Parser::new(input, flags.new_prefix.clone(), !flags.no_settings);
    let (mut counts, mut current) = (Counts::default(), None::<Target<'_>>);
    loop {
        let item = parser.next().await?;
        if let Some(target) = current.take_if(|_| !matches!(item, Some(Item::Record(_)))) {
            let name = target.name().to_owned();
            target.finish().await.map_err(|failure| about(&name, failure))?;
        }
        let within = |name: &str, failure| about(&format!("line {}: {name}", parser.line()), failure);
        match item {
            None => return Ok(counts),
            Some(Item::Stream(wanted)) => {
                let name = wanted.name.clone();
                let target =
                    Target::open(client, *wanted, pass, meter).await.map_err(|failure| within(&name, failure))?;
                counts.read.streams += 1;
                counts.new.streams += u64::from(target.is_new());
                current = Some(target);
            }
            Some(Item::Record(stored)) => {
                let target = current.as_mut().expect("the parser returns a stream before its records");
                let is_new = target.add(stored).await.map_err(|failure| within(target.name(), failure))?;
                counts.read.records += 1;
                counts.new.records += u64::from(is_new);
            }
        }
        meter.show(|| match total {
            None => format!("checking: {}", counted(counts.read.records, "record")),
            Some(total) => format!("importing: {} of {}", counts.read.records, counted(total.records, "record")),
        });
    }
}

/// The input as a file that can be read twice. A pipe is copied to a temporary file, which has no name and so is never left behind.
async fn open(path: Option<&Path>, meter: &mut Meter) -> Result<std::fs::File, Failure> {
    let mut pipe: Box<dyn AsyncRead + Unpin> = match path.filter(|path| *path != Path::new("-")) {
        None => Box::new(tokio::io::stdin()),
        Some(path) => {
            let failed = |error| Failure::refused(format!("cannot read {}: {error}", path.display()));
            let file = tokio::fs::File::open(path).await.map_err(failed)?;
            if file.metadata().await.map_err(failed)?.is_file() {
                return Ok(file.into_std().await);
            }
            Box::new(file)
        }
    };
    let no_room = |error| {
        Failure::refused(format!("cannot keep the input in a temporary file: {error}; name a file, or another TMPDIR"))
    };
    let (mut copy, mut buffer, mut bytes) = (tempfile::tempfile().map_err(no_room)?, vec![0; COPY_BYTES], 0);
    loop {
        let length = pipe.read(&mut buffer).await.map_err(unreadable)?;
        if length == 0 {
            return Ok(copy);
        }
        copy.write_all(&buffer[..length]).map_err(no_room)?;
        bytes += length as u64;
        meter.show(|| format!("reading: {}", size(bytes)));
    }
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::refused(format!("cannot read the input: {error}"))
}

fn about(place: &str, failure: Failure) -> Failure {
    Failure { text: format!("{place}: {}", failure.text), ..failure }
}

/// Adds the state of the import to a failure. A repetition finds out what became of a request with an unknown outcome.
fn ending(failure: Failure, state: &str) -> Failure {
    let end = if failure.end == End::Unknown { End::Late } else { failure.end };
    Failure { text: printable(&format!("{}; {state}", failure.text)), end, ..failure }
}
