//! Aligns text in columns, for the tables of `quorate` and `kubectl quorate`.

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Row, Table};

/// Returns one line for each row, with two spaces between the columns. The columns whose indexes are in `numeric` are
/// aligned to the right.
pub fn align(rows: impl IntoIterator<Item = impl Into<Row>>, numeric: &[usize]) -> Vec<String> {
    let mut table = Table::new();
    table.load_style(NOTHING).add_rows(rows);
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if numeric.contains(&index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_their_width_on_a_terminal() {
        let rows = [
            ["NAME", "COUNT", "NOTE"],
            ["東京都", "7", ""],
            ["é", "12", "x"],
        ];
        assert_eq!(
            align(rows, &[1]),
            ["NAME    COUNT  NOTE", "東京都      7", "é          12  x"]
        );
    }
}
