//! Patterns of stream names: `*` stands for one segment, `**` for any number of segments.

use ursula_common::StreamName;
use ursula_common::limits::STREAM_NAME_BYTES_MAX;
use ursula_common::name::InvalidName;
use ursula_common::selection::Part;

/// A star takes three bytes in a pattern.
const TEXT_BYTES_MAX: usize = 3 * STREAM_NAME_BYTES_MAX;

/// A valid pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    segments: Vec<Segment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Segment {
    Literal(String),
    /// Any segment.
    One,
    /// Any number of segments, also none.
    Any,
}

impl Pattern {
    /// Parses a pattern. Slashes at both ends do not count. A literal star is `%2A`.
    ///
    /// # Errors
    /// The rule that the pattern breaks.
    pub fn parse(text: &str) -> Result<Pattern, String> {
        let text = text.trim_matches('/');
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("the pattern matches no stream: {}", InvalidName::LongStream));
        }
        let segments: Vec<Segment> = text.split('/').map(segment).collect::<Result<_, _>>()?;
        let name = |segment: &Segment| match segment {
            Segment::Literal(literal) => literal.clone(),
            Segment::One | Segment::Any => "x".to_owned(),
        };
        let example = segments.iter().map(name).collect::<Vec<_>>().join("/");
        StreamName::parse(&example).map_err(|error| format!("the pattern matches no stream: {error}"))?;
        Ok(Pattern { text: text.to_owned(), segments })
    }

    /// The pattern as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether a name matches.
    pub fn matches(&self, name: &str) -> bool {
        let names: Vec<&str> = name.split('/').collect();
        let (mut at, mut next) = (0, 0);
        // After the last `**`: the next segment of the pattern, and where the rest was compared last.
        let mut retry: Option<(usize, usize)> = None;
        while at < names.len() {
            let fits = match self.segments.get(next) {
                Some(Segment::Any) => {
                    next += 1;
                    retry = Some((next, at));
                    continue;
                }
                Some(Segment::One) => true,
                Some(Segment::Literal(literal)) => literal == names[at],
                None => false,
            };
            if fits {
                (at, next) = (at + 1, next + 1);
            } else if let Some((after, from)) = &mut retry {
                *from += 1;
                (at, next) = (*from, *after);
            } else {
                return false;
            }
        }
        self.segments[next..].iter().all(|segment| *segment == Segment::Any)
    }

    /// Like [`Pattern::part`], but only whole segments: `a/**` has `a` and `a/`, and not `ab`.
    pub fn exact_parts(&self) -> Vec<Part> {
        let part = self.part();
        if part.is_name || part.text.is_empty() || part.text.ends_with('/') {
            return vec![part];
        }
        let is_matched = self.matches(&part.text);
        [Part::prefix(format!("{}/", part.text))].into_iter().chain(is_matched.then(|| Part::name(part.text))).collect()
    }

    /// The text before the folders that take turns; `None` if a folder can have only one matching stream.
    pub(crate) fn before_folders(&self) -> Option<String> {
        let wildcards = self.segments.iter().filter(|segment| !matches!(segment, Segment::Literal(_))).count();
        if wildcards < 2 && !self.segments.contains(&Segment::Any) {
            return None;
        }

        let mut text = self.part().text;
        if !text.is_empty() && !text.ends_with('/') {
            text.push('/');
        }
        Some(text)
    }

    /// Names that include all matching ones: those with the longest literal beginning.
    pub fn part(&self) -> Part {
        let literals = self.segments.iter().map_while(|segment| match segment {
            Segment::Literal(literal) => Some(literal.as_str()),
            Segment::One | Segment::Any => None,
        });
        let mut text = literals.collect::<Vec<_>>().join("/");
        let count = self.segments.iter().take_while(|segment| matches!(segment, Segment::Literal(_))).count();
        match self.segments.get(count) {
            None => Part::name(text),
            // `a/**` matches `a` too.
            Some(Segment::Any) => Part::prefix(text),
            Some(_) => {
                if count > 0 {
                    text.push('/');
                }
                Part::prefix(text)
            }
        }
    }
}

fn segment(text: &str) -> Result<Segment, String> {
    match text {
        "*" => Ok(Segment::One),
        "**" => Ok(Segment::Any),
        _ if text.contains('*') => {
            Err("a wildcard stands for whole segments: use * or ** between slashes, and %2A for a star".to_owned())
        }
        _ => Ok(Segment::Literal(text.replace("%2A", "*").replace("%2a", "*"))),
    }
}
