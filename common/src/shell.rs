//! Quoting for commands that messages advise, which users paste into a shell.

/// One word for a POSIX shell.
pub fn shell_word(word: &str) -> String {
    let has_only_plain_letters = word.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.:/=".contains(letter));
    // zsh replaces `=name` by the path of a program.
    if has_only_plain_letters && !word.is_empty() && !word.starts_with('=') {
        return word.to_owned();
    }

    quoted(word)
}

/// One word for a POSIX shell, always in single quotes.
pub fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}
