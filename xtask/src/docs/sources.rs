//! Extracts user-visible strings from Rust sources: string literals outside tests, and the doc comments that clap and
//! schemars turn into help texts and descriptions.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ExprLit, Lit, LitStr, Meta};

/// Derive macros that expose doc comments to users.
const USER_FACING_DERIVES: [&str; 5] = ["Args", "JsonSchema", "Parser", "Subcommand", "ValueEnum"];

/// Attributes whose string arguments are never shown to users.
const INTERNAL_ATTRIBUTES: [&str; 4] = ["allow", "cfg", "cfg_attr", "expect"];

/// A user-visible string found in a source file.
#[derive(Debug, PartialEq, Eq)]
pub struct Text {
    /// The 1-based line on which the string starts.
    pub line: usize,
    /// The string's value, with escape sequences resolved.
    pub text: String,
}

/// Returns each non-test source file reachable from a crate's `lib.rs` or `main.rs`, with its user-visible strings.
///
/// # Errors
/// Fails if a file cannot be read or parsed.
pub fn crate_texts(directory: &Path) -> Result<Vec<(PathBuf, Vec<Text>)>> {
    let source = directory.join("src");
    let mut left: Vec<(PathBuf, PathBuf)> = ["lib.rs", "main.rs"]
        .iter()
        .map(|name| (source.join(name), source.clone()))
        .filter(|(file, _)| file.is_file())
        .collect();
    let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
    while let Some((file, children)) = left.pop() {
        if !seen.insert(file.clone()) {
            continue;
        }
        let text =
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let StringCollector { texts, modules, .. } =
            read(&text).with_context(|| format!("cannot parse {}", file.display()))?;
        for module in modules {
            let inside = children.join(module);
            left.push((inside.with_extension("rs"), inside));
        }
        found.push((file, texts));
    }
    Ok(found)
}

/// Returns the user-visible strings in Rust source code.
///
/// # Errors
/// Fails if `source` is not valid Rust.
pub fn texts(source: &str) -> Result<Vec<Text>> {
    Ok(read(source)?.texts)
}

fn read(source: &str) -> Result<StringCollector> {
    let mut strings = StringCollector::default();
    strings.visit_file(&syn::parse_file(source)?);
    Ok(strings)
}

/// A syntax tree visitor that collects the user-visible strings and the submodules of one file.
#[derive(Default)]
struct StringCollector {
    texts: Vec<Text>,
    /// Submodules declared as `mod name;`, as paths relative to this module's directory.
    modules: Vec<PathBuf>,
    /// Path of the inline modules that enclose the item being visited.
    module_path: PathBuf,
    /// Whether the type being visited exposes its doc comments to users.
    shows_docs: bool,
}

fn is_named(attribute: &Attribute, wanted: &[&str]) -> bool {
    wanted.iter().any(|name| attribute.path().is_ident(name))
}

fn has_argument(attribute: &Attribute, idents: &[&str]) -> bool {
    let Meta::List(list) = &attribute.meta else {
        return false;
    };
    let mut tokens = list.tokens.clone().into_iter();
    tokens
        .any(|token| matches!(token, TokenTree::Ident(ident) if idents.iter().any(|i| ident == i)))
}

fn is_test(attributes: &[Attribute]) -> bool {
    attributes
        .iter()
        .any(|attribute| is_named(attribute, &["cfg"]) && has_argument(attribute, &["test"]))
}

fn shows_docs(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        is_named(attribute, &["derive"]) && has_argument(attribute, &USER_FACING_DERIVES)
    })
}

impl StringCollector {
    /// Collects the string literals in a macro's tokens, skipping doc comments, which users do not see.
    fn tokens(&mut self, tokens: TokenStream) {
        let mut is_doc = false;
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.tokens(group.stream()),
                TokenTree::Ident(ident) => is_doc = ident == "doc",
                TokenTree::Punct(_) => {}
                TokenTree::Literal(literal) => {
                    if let (Lit::Str(text), false) = (Lit::new(literal), is_doc) {
                        self.visit_lit_str(&text);
                    }
                    is_doc = false;
                }
            }
        }
    }

    /// Collects one line of a doc comment. Consecutive lines are merged, because a phrase may span several.
    fn doc(&mut self, attribute: &Attribute) {
        let Meta::NameValue(pair) = &attribute.meta else {
            return;
        };
        let Expr::Lit(ExprLit {
            lit: Lit::Str(text),
            ..
        }) = &pair.value
        else {
            return;
        };
        let line = text.span().start().line;
        match self.texts.last_mut() {
            Some(last) if last.line + last.text.lines().count() == line => {
                last.text.push('\n');
                last.text.push_str(&text.value());
            }
            _ => self.texts.push(Text {
                line,
                text: text.value(),
            }),
        }
    }

    fn within_type(&mut self, attributes: &[Attribute], visit: impl FnOnce(&mut Self)) {
        let around = std::mem::replace(&mut self.shows_docs, shows_docs(attributes));
        visit(self);
        self.shows_docs = around;
    }
}

impl<'ast> Visit<'ast> for StringCollector {
    fn visit_lit_str(&mut self, text: &'ast LitStr) {
        self.texts.push(Text {
            line: text.span().start().line,
            text: text.value(),
        });
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.tokens(call.tokens.clone());
    }

    fn visit_attribute(&mut self, attribute: &'ast Attribute) {
        if is_named(attribute, &["doc"]) {
            if self.shows_docs {
                self.doc(attribute);
            }
        } else if let Meta::List(list) = &attribute.meta
            && !is_named(attribute, &INTERNAL_ATTRIBUTES)
        {
            self.tokens(list.tokens.clone());
        }
    }

    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if is_test(&module.attrs) {
            return;
        }
        let name = module.ident.to_string();
        if module.content.is_none() {
            self.modules.push(self.module_path.join(name));
            return;
        }
        self.module_path.push(name);
        visit::visit_item_mod(self, module);
        self.module_path.pop();
    }

    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        if !is_test(&function.attrs) {
            visit::visit_item_fn(self, function);
        }
    }

    fn visit_item_impl(&mut self, block: &'ast syn::ItemImpl) {
        if !is_test(&block.attrs) {
            visit::visit_item_impl(self, block);
        }
    }

    fn visit_item_struct(&mut self, item: &'ast syn::ItemStruct) {
        self.within_type(&item.attrs, |strings| {
            visit::visit_item_struct(strings, item);
        });
    }

    fn visit_item_enum(&mut self, item: &'ast syn::ItemEnum) {
        self.within_type(&item.attrs, |strings| visit::visit_item_enum(strings, item));
    }
}
