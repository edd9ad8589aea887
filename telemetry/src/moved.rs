//! Translates old module paths in log level directives, so that the directives keep working after a module moves.

/// A table of moved modules, as pairs of old path and current path.
#[derive(Debug, Clone, Copy, Default)]
pub struct MovedModules(pub &'static [(&'static str, &'static str)]);

impl MovedModules {
    /// Returns `directives` with each old module path replaced by the current one.
    pub(crate) fn translate(self, directives: &str) -> String {
        let one = |directive: &str| {
            let moved = self.0.iter().find_map(|(old, current)| {
                let rest = directive.trim().strip_prefix(old)?;
                let is_whole = rest.is_empty() || rest.starts_with([':', '=', '[']);
                is_whole.then(|| format!("{current}{rest}"))
            });
            moved.unwrap_or_else(|| directive.to_owned())
        };
        let directives: Vec<String> = directives.split(',').map(one).collect();
        directives.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_translated() {
        let moved = MovedModules(&[("a::tls", "a::net::tls")]);
        assert_eq!(
            moved.translate("warn,a::tls=off,a::tls::stores=info,a::tls"),
            "warn,a::net::tls=off,a::net::tls::stores=info,a::net::tls"
        );
        let others = "a::net::tls=off,a::tls_keys=off,b::tls=off";
        assert_eq!(moved.translate(others), others);
    }
}
