//! Tests that the documentation book includes every page and has no broken links.

use std::fs;

use xtask::docs::{DOCS, book, links, root};

#[test]
fn book_builds_with_all_pages_and_no_broken_links() {
    let out = tempfile::tempdir().unwrap();
    let built = book::build(&root().join(DOCS), out.path()).unwrap();
    assert!(built.pages > 40 && built.links > built.pages, "{built:?}");
    assert!(out.path().join("index.html").is_file());
}

/// Builds a book of two pages. `first` is the text of the first page, and `contents` is the table of contents.
fn small(first: &str, contents: &str) -> anyhow::Result<book::BookStats> {
    let (source, out) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let write = |name: &str, text: &str| fs::write(source.path().join(name), text);
    write(
        "book.toml",
        "[book]\nsrc = \".\"\n[build]\ncreate-missing = false\n",
    )?;
    write("SUMMARY.md", contents)?;
    write("first.md", first)?;
    write("second.md", "# Second\n\n## Of two words\n")?;
    book::build(source.path(), out.path())
}

#[test]
fn page_missing_from_the_table_of_contents_fails_the_build_by_name() {
    let error = small("# First\n", "- [First](first.md)\n").unwrap_err();
    assert!(error.to_string().contains("[\"second.md\"]"), "{error}");
}

#[test]
fn build_overwrites_an_earlier_book_but_refuses_any_other_directory() {
    let (source, out) = (
        quorate_testkit::docs::root().join("docs"),
        tempfile::tempdir().unwrap(),
    );
    let index = out.path().join("index.html");
    std::fs::write(&index, "mine").unwrap();
    let error = book::build(&source, out.path()).unwrap_err().to_string();
    assert!(error.contains("neither empty nor a book"), "{error}");
    std::fs::remove_file(index).unwrap();
    for _ in 0..2 {
        book::build(&source, out.path()).unwrap();
    }
}

#[test]
fn broken_page_anchor_or_image_link_fails_the_build() {
    const BOTH: &str = "- [First](first.md)\n- [Second](second.md)\n";
    small("[there](second.md#of-two-words)\n", BOTH).unwrap();
    for dead in ["[x](third.md)", "[x](second.md#of-three)", "![x](x.png)"] {
        let error = small(dead, BOTH).unwrap_err().to_string();
        assert!(error.contains("links lead nowhere"), "{dead}: {error}");
    }
}

/// Covers the Markdown files in the repository root, which are outside the book but link into it.
#[test]
fn top_level_markdown_files_have_no_broken_links() {
    assert!(links::check(&root(), "./*.md").unwrap() > 10);
}

#[test]
fn readme_files_of_folders_have_no_broken_links() {
    assert!(links::check(&root(), "./*/README.md").unwrap() > 0);
}
