//! The operator of a condition with its values, such as `>500` or `==[error,tool_call]`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::Decimal;
use crate::json;

/// The values of one list.
const OPERANDS_MAX: usize = 64;

/// Each operator comes before those that it begins with.
const OPERATORS: [(&str, &[Ordering]); 6] = [
    ("!=", &[Ordering::Equal]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">", &[Ordering::Greater]),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Comparison {
    /// How the value may compare with an operand.
    accepted: &'static [Ordering],
    /// At least one. One of them must fit.
    operands: Vec<Operand>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Operand {
    text: String,
    /// Whether it is only a text, even if it looks like a number or a literal.
    is_quoted: bool,
    /// The number that it can mean.
    number: Option<Decimal<'static>>,
}

impl Comparison {
    pub(super) fn parse(text: &str) -> Result<Comparison, &'static str> {
        let split = OPERATORS.iter().find_map(|(operator, accepted)| Some((text.strip_prefix(operator)?, *accepted)));
        let unknown = "must have one of the operators =, !=, <, <=, >, >= and ==[ after its pointer";
        let (rest, accepted) = split.ok_or(unknown)?;
        if let Some(list) = rest.strip_prefix("=[").filter(|_| accepted == [Ordering::Equal]) {
            return Ok(Comparison { accepted, operands: operands(list)? });
        }
        if rest.starts_with(['=', '<', '>', ' ']) {
            return Err(
                "has an unknown operator, or a space after it: write /id=1 or /id==[1,2], and put a value that \
                        begins so in quotes",
            );
        }
        Ok(Comparison { accepted, operands: vec![Operand::parse(rest)?] })
    }

    /// The only value that is accepted, if there is one.
    pub(super) fn equality(&self) -> Option<&str> {
        let [operand] = &self.operands[..] else { return None };
        (self.accepted == [Ordering::Equal]).then_some(&operand.text)
    }

    /// How many values it compares with.
    pub(super) fn count(&self) -> usize {
        self.operands.len()
    }

    /// The work depends on the value, not on the length of an operand.
    pub(super) fn holds(&self, value: &[u8]) -> bool {
        let mut unquoted = self.operands.iter().filter(|operand| !operand.is_quoted);
        match value.first() {
            Some(b'"') => self.operands.iter().any(|Operand { text, number, .. }| {
                // In the order of texts, "9" and "unknown" would be greater than 500.
                if number.is_some() && self.accepted != [Ordering::Equal] {
                    return false;
                }
                let value = json::unescaped_beyond(json::inside(value, b'"'), text.len());
                self.accepted.contains(&value.as_ref().cmp(text.as_bytes()))
            }),
            Some(b't' | b'f' | b'n') => {
                self.accepted == [Ordering::Equal] && unquoted.any(|operand| operand.text.as_bytes() == value)
            }
            _ => Decimal::parse(value).is_some_and(|value| {
                let mut numbers = unquoted.filter_map(|operand| operand.number.as_ref());
                numbers.any(|number| self.accepted.contains(&value.compare(number)))
            }),
        }
    }
}

/// The cursors of searches have this hash, so it must stay the same in all versions.
impl Hash for Comparison {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.accepted.hash(state);
        self.operands.iter().for_each(|operand| (&operand.text, operand.is_quoted).hash(state));
    }
}

impl Operand {
    fn parse(text: &str) -> Result<Operand, &'static str> {
        let is_quoted = text.starts_with('"');
        let text: String = match is_quoted {
            true => serde_json::from_str(text).map_err(|_| "has a value in quotes that is no JSON string")?,
            false => text.to_owned(),
        };
        let number = Decimal::parse(text.as_bytes()).filter(|_| !is_quoted).map(Decimal::into_owned);
        Ok(Operand { text, is_quoted, number })
    }
}

/// The values of a list, after its `[`.
fn operands(list: &str) -> Result<Vec<Operand>, &'static str> {
    let problem = "must list 1 to 64 values in brackets, such as /type==[error,tool_call]; quote a value with a comma";
    let list = list.strip_suffix(']').ok_or(problem)?;
    let commas = json::outside_strings(list.as_bytes(), 0).filter(|(_, byte)| *byte == b',').map(|(at, _)| at);
    let (mut start, mut operands) = (0, Vec::new());
    for end in commas.chain([list.len()]) {
        let text = list[std::mem::replace(&mut start, end + 1)..end].trim_ascii();
        if text.is_empty() || operands.len() == OPERANDS_MAX || (text.contains('"') && !text.starts_with('"')) {
            return Err(problem);
        }
        operands.push(Operand::parse(text)?);
    }
    Ok(operands)
}
