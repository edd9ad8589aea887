//! Old paths of modules, so that log levels which name them keep working.

/// Modules that have moved: the old path and the current one.
#[derive(Debug, Clone, Copy, Default)]
pub struct MovedModules(pub &'static [(&'static str, &'static str)]);

impl MovedModules {
    /// The same directives, with the current path of each module.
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
