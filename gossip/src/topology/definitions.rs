//! Indexes, aliases and dictionaries. Each is a setting, until these fill their share. Then a node puts all into a list, which the
//! nodes keep beside the topology, and one decision replaces the settings by the name of that list. From then on the settings are the
//! changes since the last list, and an empty one says that its definition is gone.

use super::{SEARCH_SHARE, Topology};

impl Topology {
    /// Its value is the version whose settings the list has, a space, and the name of the list.
    pub const DEFINITIONS_SETTING: &str = "shared-indexes";
    /// Changes between two lists. A choice: each decision carries all settings, and each list all definitions.
    pub const DEFINITION_CHANGES_MAX: usize = 128;

    /// Whether a setting is a definition. The directives of search begin in the same way.
    pub fn is_definition(name: &str) -> bool {
        name.starts_with(SEARCH_SHARE.prefix) && name.contains(':')
    }
    /// The settings that are definitions, in the order of their names.
    pub fn definitions(&self) -> impl Iterator<Item = &(String, String)> {
        self.settings.iter().filter(|(name, _)| Topology::is_definition(name))
    }
    pub(crate) fn has_definitions(&self) -> bool {
        self.list_of_definitions().is_some() || self.definitions().next().is_some()
    }
    /// The name of the last list.
    pub fn list_of_definitions(&self) -> Option<&str> {
        Some(self.setting(Topology::DEFINITIONS_SETTING)?.split_once(' ')?.1)
    }

    /// What a setting becomes when this value is asked for. The asker may not know yet that the list has what it removes.
    pub(crate) fn value_to_keep<'a>(&self, name: &str, value: Option<&'a str>) -> Option<&'a str> {
        value.or((Topology::is_definition(name) && self.list_of_definitions().is_some()).then_some(""))
    }
    pub(crate) fn has_too_many_definitions(&self) -> bool {
        let most = self
            .list_of_definitions()
            .map_or(SEARCH_SHARE.settings_max, |_| Topology::DEFINITION_CHANGES_MAX);
        self.definitions().count() > most
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::cluster;
    use super::*;

    #[test]
    fn a_list_loses_no_change_that_came_between() {
        let (mut topo, name) = (cluster(&[&[1]], &[1]), Topology::DEFINITIONS_SETTING);
        let value = format!("{} list", topo.ver.0);
        assert!(topo.is_next_value(name, Some(&value)) && !topo.is_next_value(name, None));
        topo.ver.0 += 1;
        assert!(!topo.is_next_value(name, Some(&value)));
        assert_eq!(topo.value_to_keep("search-index:a", None), None);
        topo.set(name, Some(value));
        assert_eq!(
            ["search-index:a", "search-timeout"].map(|name| topo.value_to_keep(name, None)),
            [Some(""), None]
        );
    }
}
