//! Pure: aligns text in columns, and formats times.

use std::time::Duration;

/// Returns the lines of a table. The columns from `first_number` on are numbers and aligned to the
/// right, all others are aligned to the left.
pub(crate) fn align<const COLUMNS: usize>(
    rows: &[[String; COLUMNS]],
    first_number: usize,
) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max();
    let widths: Vec<usize> = (0..COLUMNS)
        .map(|column| width(column).unwrap_or_default())
        .collect();
    let line = |row: &[String; COLUMNS]| {
        let cells = row
            .iter()
            .zip(&widths)
            .enumerate()
            .map(|(column, (cell, width))| {
                if column < first_number {
                    format!("{cell:<width$}")
                } else {
                    format!("{cell:>width$}")
                }
            });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Formats a time in milliseconds. It is rounded up, so that only an overlap of 0 is printed as 0.
pub(crate) fn milliseconds(time: Duration) -> String {
    format!("{} ms", time.as_micros().div_ceil(1000))
}
