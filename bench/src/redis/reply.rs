//! A parser of the replies of Redis (RESP2), without I/O and without allocations.

use crate::Malformed;
use crate::link::{length, line, payload};

/// One element of a reply. The elements of an array follow its token.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A status, an integer or nil.
    Other,
    Error(&'a [u8]),
    Bulk(&'a [u8]),
    Array(usize),
}

/// Parses the first token and returns its length; `None` if the token is incomplete.
pub(super) fn token(input: &[u8]) -> Result<Option<(Token<'_>, usize)>, Malformed> {
    let Some((line, end)) = line(input) else { return Ok(None) };
    Ok(match line {
        [b'+' | b':', ..] | b"$-1" | b"*-1" => Some((Token::Other, end)),
        [b'-', text @ ..] => Some((Token::Error(text), end)),
        [b'*', count @ ..] => Some((Token::Array(length(count)?), end)),
        [b'$', bytes @ ..] => {
            payload(input, end, length(bytes)?)?.map(|bulk| (Token::Bulk(bulk), end + bulk.len() + 2))
        }
        _ => return Err(Malformed("type of a reply")),
    })
}

/// The length of the first reply with all its elements; `None` if the reply is incomplete.
pub(super) fn reply_length(input: &[u8]) -> Result<Option<usize>, Malformed> {
    let (mut at, mut missing) = (0, 1_usize);
    while missing > 0 {
        let Some((token, length)) = token(&input[at..])? else { return Ok(None) };
        at += length;
        missing -= 1;
        if let Token::Array(count) = token {
            missing += count;
        }
    }
    Ok(Some(at))
}

/// The IDs and values in a complete reply to `XREAD` of one stream whose entries have one field.
pub(super) fn entries(mut reply: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let bulks = std::iter::from_fn(move || {
        loop {
            let (token, length) = token(reply).ok()??;
            reply = &reply[length..];
            if let Token::Bulk(bulk) = token {
                return Some(bulk);
            }
        }
    });
    // The key comes first; then each entry has an ID, a field name and a value.
    let mut bulks = bulks.skip(1);
    std::iter::from_fn(move || Some((bulks.next()?, bulks.nth(1)?)))
}

#[cfg(test)]
mod tests;
