//! Keeps the log targets of earlier releases valid after modules have moved.

/// Pairs of an old module path and its current path. The first match wins.
#[derive(Debug, Clone, Copy, Default)]
pub struct MovedModules(pub &'static [(&'static str, &'static str)]);

/// Strips `module` from the log directive `path`, if the directive names that module or one of its submodules.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(module)?;
    (rest.is_empty() || rest.starts_with([':', '=', '['])).then_some(rest)
}

impl MovedModules {
    /// Returns `directives` with each old module path replaced by the current one. A directive also applies to the
    /// modules that have moved out of its module.
    pub(crate) fn translate(self, directives: &str) -> String {
        let directives: Vec<&str> = directives.split(',').map(str::trim).collect();
        let mut inherited: Vec<_> = directives
            .iter()
            .flat_map(|one| self.inherited(one))
            .collect();
        // Of two directives with the same target, the later one wins.
        inherited.sort_by_key(|(specificity, _)| *specificity);
        let renamed = directives.iter().map(|one| self.renamed(one));
        let all = inherited.into_iter().map(|(_, one)| one).chain(renamed);
        all.collect::<Vec<_>>().join(",")
    }

    fn renamed(self, directive: &str) -> String {
        let mut entries = self.0.iter();
        let moved =
            entries.find_map(|(old, current)| Some(format!("{current}{}", below(directive, old)?)));
        moved.unwrap_or_else(|| directive.to_owned())
    }

    /// Repeats `directive` for the modules that have left its module, each with the length of the original target.
    fn inherited(self, directive: &str) -> impl Iterator<Item = (usize, String)> {
        let (target, rest) =
            directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        let is_inside = |path, module| below(path, module).is_some_and(|rest| !rest.is_empty());
        let has_left = move |(old, current): &&(&'static str, &'static str)| {
            is_inside(old, target)
                && below(current, target).is_none()
                && !self.0.iter().any(|(old_parent, parent)| {
                    is_inside(old_parent, target) && is_inside(current, parent)
                })
        };
        let left = self.0.iter().filter(has_left);
        left.map(move |(_, current)| (target.len(), format!("{current}{rest}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_paths_are_translated_only_at_segment_boundaries() {
        let moved = MovedModules(&[("a::tls", "a::net::tls")]);
        assert_eq!(
            moved.translate("warn,a::tls=off,a::tls::stores=info,a::tls"),
            "warn,a::net::tls=off,a::net::tls::stores=info,a::net::tls"
        );
        let others = "a::net::tls=off,a::tls_keys=off,b::tls=off";
        assert_eq!(moved.translate(others), others);
    }

    #[test]
    fn level_of_a_module_applies_to_children_that_moved_to_another_crate() {
        let moved = MovedModules(&[("a::keys", "tls::keys"), ("a::net::tls", "tls")]);
        for (old, current) in [
            ("a=debug", "tls=debug,a=debug"),
            ("a::net=off,a=debug", "tls=debug,tls=off,a::net=off,a=debug"),
            ("a::net::tls=off,a", "tls,tls=off,a"),
            ("a::disk=off,info", "a::disk=off,info"),
        ] {
            assert_eq!(moved.translate(old), current);
        }
    }

    #[test]
    fn level_still_applies_to_a_moved_child_after_its_new_crate_is_renamed() {
        let moved = MovedModules(&[("a::backup", "c::backup"), ("b", "c")]);
        assert_eq!(moved.translate("a=debug"), "c::backup=debug,a=debug");
        assert_eq!(moved.translate("b::backup=off"), "c::backup=off");
    }
}
