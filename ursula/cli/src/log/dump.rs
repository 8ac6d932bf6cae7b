//! `ursula log dump`: prints a log line by line, and a summary of its damage. Keeps no records in memory.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, Stdout, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde_json::{Value, json};
use ursula_wal::dump::{Line, RecordInfo, Recreated, dump};
use ursula_wal::{ReadOnlyIo, SegmentId};

/// Problems that the summary lists; more are only counted.
const SENTENCES_MAX: usize = 20;
/// Exit codes.
const UNREADABLE: u8 = 1;
const DAMAGED: u8 = 3;

pub(super) fn run(dir: &Path, as_json: bool, only_summary: bool) -> ExitCode {
    let log = match find(dir) {
        Ok(log) => log,
        Err(sentence) => return fail(&sentence),
    };
    let mut printer = Printer::new(as_json, only_summary);
    // This reads the log a second time, so only damage asks for it.
    let recreated = LazyCell::new(|| Recreated::find(&ReadOnlyIo, &log));
    let mut segment = SegmentId::default();
    let read = dump(&ReadOnlyIo, &log, &mut |line| {
        if let Line::Segment { id, .. } = line {
            segment = *id;
        }
        let is_void = matches!(line, Line::Damaged { at, said } if recreated.is_void(said.and_then(|said| said.group), segment, *at));
        printer.line(line, is_void);
    });
    if let Err(error) = read {
        return fail(&format!("{}: {error}", log.display()));
    }
    printer.end(&log)
}

/// The log of a data directory, or the log itself.
fn find(dir: &Path) -> Result<PathBuf, String> {
    let shown = dir.display();
    if !dir.is_dir() {
        return Err(format!("{shown} is not a directory: name the data directory of a storage node"));
    }
    if dir.join("log").is_dir() {
        return Ok(dir.join("log"));
    }
    let names = std::fs::read_dir(dir).map_err(|error| format!("{shown}: {error}"))?;
    let is_ours = |name: &str| name.ends_with(".log") || name.starts_with("spare-");
    let found = names.flatten().any(|entry| entry.file_name().to_str().is_some_and(is_ours));
    if found {
        return Ok(dir.to_owned());
    }
    Err(format!("{shown} holds no log: name the data directory of a storage node, which has a folder `log`"))
}

#[expect(clippy::print_stderr, reason = "this is for the person at the terminal")]
fn fail(sentence: &str) -> ExitCode {
    eprintln!("error: {sentence}");
    ExitCode::from(UNREADABLE)
}

struct Printer {
    out: BufWriter<Stdout>,
    as_json: bool,
    only_summary: bool,
    /// The segment whose records are being printed.
    segment: String,
    identities: BTreeSet<u64>,
    segments: u64,
    records: u64,
    /// Descriptions of the first problems, and the number of all problems.
    sentences: Vec<String>,
    wrong: u64,
    /// Damaged records of replicas that were repaired or removed since.
    void: u64,
}

impl Printer {
    fn new(as_json: bool, only_summary: bool) -> Printer {
        Printer {
            out: BufWriter::new(io::stdout()),
            as_json,
            only_summary,
            segment: String::new(),
            identities: BTreeSet::new(),
            segments: 0,
            records: 0,
            sentences: Vec::new(),
            wrong: 0,
            void: 0,
        }
    }

    fn line(&mut self, line: &Line, is_void: bool) {
        match line {
            Line::Segment { id, identity, .. } => {
                self.segments += 1;
                self.segment = format!("{id}.log");
                self.identities.insert(*identity);
                if self.identities.len() == 2 {
                    self.say(format!("{} was written by another node than those before it", self.segment));
                }
            }
            Line::Record { .. } => self.records += 1,
            _ => {}
        }
        if is_void {
            self.void += 1;
        } else if let Some(sentence) = self.sentence(line) {
            self.say(sentence);
        }
        if !self.only_summary {
            let text = if self.as_json { value(line).to_string() } else { line.to_string() };
            self.print(&text);
        }
    }

    /// Describes the problem of a line, if it has one.
    fn sentence(&self, line: &Line) -> Option<String> {
        let file = &self.segment;
        match line {
            Line::Damaged { at, said: Some(RecordInfo { group: Some(group), kind, index, .. }) } => Some(format!(
                "{file} is damaged at byte {at}, in a record of group {group} ({kind} {index}): the node refuses this \
                 group if it still needs the record, and serves the others"
            )),
            Line::Damaged { at, said: _ } => Some(format!(
                "{file} is damaged at byte {at}, in a record of an unknown group: the node refuses every group that may \
                 need it"
            )),
            Line::CutOff { len, size } => {
                Some(format!("{file} is cut off, it has {len} of {size} bytes: the node does not start"))
            }
            Line::Index { name, rows: Err(error) } => {
                Some(format!("{name} cannot be used ({error}): reads that need it fail"))
            }
            Line::File { name, what, is_wrong: true } => Some(format!("{name} is wrong: {what}")),
            Line::Segment { .. }
            | Line::Record { .. }
            | Line::End { .. }
            | Line::Index { rows: Ok(_), .. }
            | Line::File { is_wrong: false, .. } => None,
        }
    }

    fn say(&mut self, sentence: String) {
        self.wrong += 1;
        if self.sentences.len() < SENTENCES_MAX {
            self.sentences.push(sentence);
        }
    }

    fn end(mut self, log: &Path) -> ExitCode {
        let Printer { segments, records, wrong, void, .. } = self;
        let sentences = std::mem::take(&mut self.sentences);
        if self.as_json {
            let summary = json!({
                "log": log.display().to_string(),
                "segments": segments,
                "records": records,
                "wrong": wrong,
                "void": void,
                "sentences": sentences,
            });
            self.print(&json!({ "summary": summary }).to_string());
        } else {
            let whole = if wrong == 0 { "no damage" } else { "DAMAGED" };
            self.print(&format!("\n{}: {segments} segments, {records} records: {whole}", log.display()));
            let more = wrong - sentences.len() as u64;
            sentences.iter().for_each(|sentence| self.print(&format!("- {sentence}.")));
            if more > 0 {
                self.print(&format!("- {more} more problems."));
            }
            if void > 0 {
                self.print(&format!(
                    "- Damaged records of replicas that were repaired or removed since, which nothing needs: {void}."
                ));
            }
            if wrong > 0 {
                self.print(
                    "Restore the files from a copy, or rebuild the replicas from other nodes: `ursula cluster status` lists \
                     the groups that the node refuses, and what to do.",
                );
            }
        }
        if let Err(error) = self.out.flush() {
            stop(&error);
        }
        if wrong == 0 { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) }
    }

    fn print(&mut self, text: &str) {
        if let Err(error) = writeln!(self.out, "{text}") {
            stop(&error);
        }
    }
}

/// Exits because standard output cannot be written. A closed pipe is not reported.
fn stop(error: &io::Error) -> ! {
    if error.kind() != io::ErrorKind::BrokenPipe {
        _ = fail(&format!("standard output: {error}"));
    }
    std::process::exit(UNREADABLE.into())
}

fn value(line: &Line) -> Value {
    match line {
        Line::Segment { id, writer, previous, identity, size } => json!({
            "segment": format!("{id}.log"),
            "writer": writer,
            "previous": previous.to_string(),
            "identity": format!("{identity:016x}"),
            "bytes": size,
        }),
        Line::Record { at, says, len, batch } => record(*at, Some(says), json!({ "bytes": len, "batch": batch })),
        Line::Damaged { at, said } => record(*at, said.as_ref(), json!({ "damaged": true })),
        Line::CutOff { len, size } => json!({ "at": len, "cut_off": true, "should_be": size }),
        Line::End { at, sealed } => json!({ "at": at, "end": true, "sealed": sealed }),
        Line::Index { name, rows: Ok(rows) } => json!({ "index": name, "streams": rows }),
        Line::Index { name, rows: Err(error) } => json!({ "index": name, "wrong": error }),
        Line::File { name, what, is_wrong: false } => json!({ "file": name, "what": what }),
        Line::File { name, what, is_wrong: true } => json!({ "file": name, "wrong": what }),
    }
}

fn record(at: u32, says: Option<&RecordInfo>, mut value: Value) -> Value {
    value["at"] = at.into();
    if let Some(RecordInfo { kind, group, index, extra }) = says {
        value["record"] = (*kind).into();
        value["group"] = group.map(|group| group.0).into();
        value["index"] = (*index).into();
        value["extra"] = (*extra).into();
    }
    value
}
