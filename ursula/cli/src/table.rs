//! Rows of text in aligned columns.

use crate::stream::printable;

/// A table with a line of headings. Its columns begin with figures, which are aligned to the right, and end with texts.
/// So a name of any width comes last, and moves nothing.
pub(crate) fn table(headings: &[&str], figures: usize, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut lines = vec![Vec::from_iter(headings.iter().map(ToString::to_string))];
    lines.extend(rows.into_iter().map(|row| row.iter().map(|cell| printable(cell)).collect()));

    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or_default();
    let widths = Vec::from_iter((0..headings.len()).map(width));
    let aligned = |(column, cell): (usize, &String)| match widths[column] {
        width if column < figures => format!("{cell:>width$}"),
        width => format!("{cell:width$}"),
    };

    let line = |cells: &Vec<String>| Vec::from_iter(cells.iter().enumerate().map(aligned)).join("  ");
    lines.iter().map(|cells| line(cells).trim_end().to_owned() + "\n").collect()
}
