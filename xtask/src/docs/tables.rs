//! Parses Markdown tables in documentation pages.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// A cell of a Markdown table.
#[derive(Debug, Default)]
pub struct Cell {
    /// The cell's full text, including code spans.
    pub text: String,
    /// The cell's inline code spans.
    pub code: Vec<String>,
    /// The cell's text without its code spans.
    pub prose: String,
}

/// Returns the body rows of the first table in a Markdown fragment.
pub fn rows(part: &str) -> Vec<Vec<Cell>> {
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for event in Parser::new_ext(part, Options::ENABLE_TABLES) {
        let row = rows.last_mut();
        if let Event::Start(Tag::TableRow) = event {
            rows.push(Vec::new());
        } else if let (Event::Start(Tag::TableCell), Some(row)) = (&event, row) {
            row.push(Cell::default());
        } else if let Event::End(TagEnd::Table) = event {
            break;
        } else if let Some(cell) = rows.last_mut().and_then(|row| row.last_mut()) {
            if let Event::Code(word) = &event {
                cell.text.push_str(word);
                cell.code.push(word.to_string());
            } else if let Event::Text(words) = &event {
                cell.text.push_str(words);
                cell.prose.push_str(words);
            }
        }
    }
    rows
}
