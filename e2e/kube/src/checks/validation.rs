//! Tests CRD validation: `kubectl apply` must reject invalid manifests with a message that states the remedy.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::{CheckContext, manifest};

/// An invalid change to the manifest, and a substring that the error message must contain.
struct Case {
    name: &'static str,
    pointer: &'static str,
    value: Value,
    says: &'static str,
}

/// Applies invalid manifests to the running ensemble. The API server must reject each with a message that explains the mistake.
pub(super) fn refused_with_a_remedy(context: &CheckContext<'_>) -> Result<String> {
    let long = "n".repeat(60);
    let cases = [
        Case {
            name: "replicas 2",
            pointer: "/spec/voters/replicas",
            value: json!(2),
            says: "1, 3, 5 or 7",
        },
        Case {
            name: "a peer that is nobody",
            pointer: "/spec/networkPolicy",
            value: json!({ "clientFrom": [{}] }),
            says: "a peer must name who is allowed",
        },
        Case {
            name: "an unknown field",
            pointer: "/spec/voters/replica",
            value: json!(3),
            says: "unknown field",
        },
        Case {
            name: "an over-long name",
            pointer: "/metadata/name",
            value: json!(long),
            says: "name",
        },
    ];
    let mut messages = Vec::new();
    for case in cases {
        let mut bad = manifest();
        set(&mut bad, case.pointer, case.value)?;
        match context.zke.kubectl.apply(context.zke.namespace, &bad) {
            Ok(_) => bail!("{} was accepted", case.name),
            Err(error) => {
                let text = format!("{error:#}");
                if !text.contains(case.says) {
                    bail!(
                        "{}: the message does not say {:?}: {text}",
                        case.name,
                        case.says
                    );
                }
                messages.push(format!("{}: {}", case.name, rejection_reason(&text)));
            }
        }
    }
    Ok(format!(
        "{} refusals\n      {}",
        messages.len(),
        messages.join("\n      ")
    ))
}

/// Inserts or replaces the field at the JSON pointer `pointer`. Its parent object must exist.
pub(super) fn set(manifest: &mut Value, pointer: &str, value: Value) -> Result<()> {
    let (parent, key) = pointer.rsplit_once('/').context("a pointer has a slash")?;
    let parent = manifest.pointer_mut(parent).and_then(Value::as_object_mut);
    parent
        .context("the parent is an object")?
        .insert(key.to_owned(), value);
    Ok(())
}

/// Extracts the reason from a kubectl error, without the rejected object that precedes it.
fn rejection_reason(text: &str) -> &str {
    let line = text.lines().last().unwrap_or(text);
    let marks = [
        "strict decoding error",
        "Invalid value: \"object\": ",
        "Invalid value: \"integer\": ",
    ];
    let from = marks.iter().find_map(|mark| line.rfind(mark)).unwrap_or(0);
    line.get(from..).unwrap_or(line)
}
