//! Says what a person has probably meant, for a key that does not exist and for a line that is not TOML.

use super::Setting;

/// The least similarity of a mistyped key and the suggested one, where 1 means equal.
const SIMILARITY_MIN: f64 = 0.8;
/// A longer list would hide the error.
const LISTED_KEYS_MAX: usize = 10;

/// Advice for a key that is not among the `known` ones of its table.
pub(super) fn for_unknown_key(key: &str, known: &[&str], tables: &[(&str, &[Setting])]) -> String {
    let mut settings = tables.iter().flat_map(|(_, settings)| *settings);
    if let Some(renamed) = settings.find(|setting| setting.old_key == Some(key)) {
        return format!("it was renamed to {}", renamed.key);
    }

    let has_key = |settings: &[Setting]| settings.iter().any(|setting| setting.key == key);
    if let Some((table, _)) = tables.iter().find(|(table, settings)| !table.is_empty() && has_key(settings)) {
        return format!("it belongs in the table [{table}]");
    }

    let similarities = known.iter().map(|candidate| (strsim::jaro(key, candidate), candidate));
    let nearest = similarities.max_by(|(left, _), (right, _)| left.total_cmp(right));
    if let Some((similarity, nearest)) = nearest
        && similarity >= SIMILARITY_MIN
    {
        return format!("did you mean {nearest}?");
    }

    if known.len() <= LISTED_KEYS_MAX {
        return format!("there are {}", known.join(", "));
    }
    "--print-config shows the settings".to_owned()
}

/// Advice for a line that looks right, but is not TOML.
pub(super) fn for_syntax_error(line: &str) -> Option<String> {
    for_lookalike(line).or_else(|| for_unquoted_unit(line))
}

fn for_unquoted_unit(line: &str) -> Option<String> {
    let (_, value) = line.split('#').next()?.split_once('=')?;
    let value = value.trim();

    let has_unit = value.starts_with(|first: char| first.is_ascii_digit()) && value.ends_with(char::is_alphabetic);
    has_unit.then(|| format!("a value with a unit needs quotes: {value:?}"))
}

/// Names a character that word processors and web pages put in place of a plain one.
fn for_lookalike(line: &str) -> Option<String> {
    line.chars().find_map(|character| {
        let (name, advice) = match character {
            '\u{2018}'..='\u{201f}' | '«' | '»' => ("a curly quote", "write \" instead"),
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "write a plain space instead"),
            '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => ("an invisible character", "remove it"),
            _ => return None,
        };
        Some(format!("the line has {name} (U+{:04X}): {advice}", u32::from(character)))
    })
}
