//! Reads the files of tables by `docs/formats/tables.md`, without the code of the server.

const DATA: u8 = 1;
const INDEX: u8 = 2;
const ROOT: u8 = 4;
const CRC_BYTES: usize = 4;

/// The bytes of a table, followed by each of its keys in full: a key does not repeat the beginning of the one before it, so a search
/// of the file can miss a name. The keys end where the file is damaged or incomplete.
pub fn with_whole_keys(table: &[u8]) -> Vec<u8> {
    let (mut all, mut rest) = (table.to_vec(), table);
    while add_section(&mut rest, &mut all).is_some() {}
    all
}

fn add_section(rest: &mut &[u8], keys: &mut Vec<u8>) -> Option<()> {
    let kind = *rest.split_off_first()?;
    let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
    let mut body = rest.split_off(..length as usize)?;
    rest.split_off(..CRC_BYTES)?;
    if kind == ROOT {
        varints::<3>(&mut body)?;
    }
    let mut key = Vec::new();
    while [DATA, INDEX, ROOT].contains(&kind) && !body.is_empty() {
        let [shared, further, value] = varints(&mut body)?;
        key.truncate(shared);
        key.extend_from_slice(body.split_off(..further)?);
        body.split_off(..value / 4)?;
        keys.extend_from_slice(&key);
    }
    Some(())
}

fn varints<const N: usize>(bytes: &mut &[u8]) -> Option<[usize; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        let length = bytes.iter().position(|byte| byte & 0x80 == 0)? + 1;
        *number = bytes.split_off(..length)?.iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
    }
    Some(numbers)
}
