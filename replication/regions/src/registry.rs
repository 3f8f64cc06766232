//! Which regions there are, as one of them knows it.
//!
//! It consists of *settings*, which the voters of a cluster decide one by one. A single server has them in its files.
//!
//! | name | value |
//! |---|---|
//! | `region:self` | the id of the data set, this region's number, and its [`Phase`] |
//! | `region:<number>` | the region's id, its name, and addresses of its nodes |
//! | `region:<number>:forgotten`, `region:<number>:paused` | `yes` |

use crate::{Members, Region, RegionSet};
use std::collections::BTreeMap;

/// Of the names of all settings.
pub const SETTING_PREFIX: &str = "region:";
const SELF: &str = "region:self";
const NAME_BYTES_MAX: usize = 32;

/// A name, and its value or none.
pub type Setting = (String, Option<String>);

/// See the module's head.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registry {
    /// Drawn by the first region. Regions of another data set are strangers.
    pub set_id: u64,
    pub me: Region,
    pub phase: Phase,
    /// All that have ever joined, this one too.
    pub regions: BTreeMap<Region, Member>,
    pub forgotten: RegionSet,
    /// Nothing is sent to these.
    pub paused: RegionSet,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// It takes no writes, and is about to ask another region for a number.
    Joining,
    Online,
    /// Some slots may still lack the keys of this other region.
    Filling(Region),
    /// It takes no more writes.
    Leaving,
    /// It has lost changes that others count on, or they have forgotten it. It exchanges nothing.
    Behind,
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Phase::Joining => "joining",
            Phase::Online => "online",
            Phase::Filling(_) => "filling",
            Phase::Leaving => "leaving",
            Phase::Behind => "behind",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Drawn when it joined. It tells two regions apart that were given the same number.
    pub id: u64,
    pub name: String,
    /// `host:port`, without spaces.
    pub addresses: Vec<String>,
}

/// Whether a region may be called so.
pub fn is_region_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Registry {
    /// Of the first region.
    pub fn first(set_id: u64, member: Member) -> Registry {
        let (me, none) = (Region::new(0).expect("a number"), RegionSet::default());
        Registry {
            set_id,
            me,
            phase: Phase::Online,
            regions: [(me, member)].into(),
            forgotten: none,
            paused: none,
        }
    }

    /// From the values of settings by their names. `None`: they are those of no region.
    pub fn read<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Option<Registry> {
        let (region, id) =
            (|text: &str| Region::new(text.parse().ok()?), |text| u64::from_str_radix(text, 16).ok());
        let own: Vec<&str> = setting(SELF)?.split(' ').collect();
        let phase = match own.get(2..)? {
            ["joining"] => Phase::Joining,
            ["online"] => Phase::Online,
            ["filling", source] => Phase::Filling(region(source)?),
            ["leaving"] => Phase::Leaving,
            ["behind"] => Phase::Behind,
            _ => return None,
        };
        let all = || RegionSet::from_bits(u16::MAX).iter();
        let member = |number: Region| {
            let mut words = setting(&name_of(number, ""))?.split(' ');
            let (id, name) = (id(words.next()?)?, words.next().filter(|name| is_region_name(name))?.into());
            Some((number, Member { id, name, addresses: words.map(String::from).collect() }))
        };
        let marked = |mark| all().filter(|number| setting(&name_of(*number, mark)).is_some()).collect();
        let registry = Registry {
            set_id: id(own[0])?,
            me: region(own[1])?,
            phase,
            regions: all().filter_map(member).collect(),
            forgotten: marked(":forgotten"),
            paused: marked(":paused"),
        };
        registry.regions.contains_key(&registry.me).then_some(registry)
    }

    pub fn settings(&self) -> BTreeMap<String, String> {
        let source =
            if let Phase::Filling(source) = self.phase { format!(" {}", source.number()) } else { "".into() };
        let own = format!("{:016x} {} {}{source}", self.set_id, self.me.number(), self.phase.name());
        let members = self.regions.iter().map(|(number, Member { id, name, addresses })| {
            let addresses: String = addresses.iter().flat_map(|address| [" ", address]).collect();
            (name_of(*number, ""), format!("{id:016x} {name}{addresses}"))
        });
        let marks = [(self.forgotten, ":forgotten"), (self.paused, ":paused")].into_iter();
        let marks =
            marks.flat_map(|(set, mark)| set.iter().map(move |number| (name_of(number, mark), "yes".into())));
        members.chain(marks).chain([(SELF.into(), own)]).collect()
    }

    /// The changes that make a registry of the settings that there are, in the order in which they are to be decided: a region comes to be with the
    /// last, and ends with the first.
    pub fn changes(before: &BTreeMap<String, String>, after: Option<&Registry>) -> Vec<Setting> {
        let after = after.map(Registry::settings).unwrap_or_default();
        let gone =
            before.keys().rev().filter(|name| !after.contains_key(*name)).map(|name| (name.clone(), None));
        let new = after.iter().filter(|(name, value)| before.get(*name) != Some(value));
        gone.chain(new.map(|(name, value)| (name.clone(), Some(value.clone())))).collect()
    }

    /// A line for each setting.
    pub fn to_text(&self) -> String {
        self.settings().iter().flat_map(|(name, value)| [name, " ", value, "\n"]).collect()
    }
    pub fn from_text(text: &str) -> Option<Registry> {
        let settings: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once(' ')).collect();
        Registry::read(|name| settings.get(name).copied())
    }

    pub fn members(&self) -> Members {
        let others = self.regions.keys().copied().filter(|number| !self.forgotten.contains(*number));
        Members { me: self.me, others: others.collect::<RegionSet>().without(self.me), lost: self.forgotten }
    }
    /// Whether batches are sent and taken.
    pub fn exchanges(&self) -> bool {
        !matches!(self.phase, Phase::Joining | Phase::Behind)
    }
    /// Whether another process speaks for this region. That is stored as the phase `behind` and a pause of itself, which older releases read.
    #[doc(hidden)]
    pub fn is_copy(&self) -> bool {
        self.phase == Phase::Behind && self.paused.contains(self.me)
    }
    /// See [`Registry::is_copy`].
    #[doc(hidden)]
    pub fn set_copy(&mut self, is_copy: bool) {
        (self.phase, self.paused) = match is_copy {
            true => (Phase::Behind, self.paused.with(self.me)),
            false => (Phase::Online, self.paused.without(self.me)),
        };
    }
    pub fn own(&self) -> &Member {
        &self.regions[&self.me]
    }
    pub fn name(&self, number: Region) -> &str {
        self.regions.get(&number).map_or("?", |member| &member.name)
    }
    /// The region of this name that is not forgotten.
    pub fn find(&self, name: &str) -> Option<Region> {
        let is_named = |number: &Region| self.name(*number) == name && !self.forgotten.contains(*number);
        self.regions.keys().copied().find(is_named)
    }
    /// The number for the next region. `None`: all have been given.
    pub fn free_number(&self) -> Option<Region> {
        RegionSet::from_bits(u16::MAX).iter().find(|number| !self.regions.contains_key(number))
    }

    /// The region that fills this one: the one that it has joined, unless that is forgotten.
    pub fn source(&self) -> Option<Region> {
        let (Phase::Filling(source), others) = (self.phase, self.members().others) else { return None };
        if others.contains(source) { Some(source) } else { others.iter().next() }
    }

    /// Learns what another region knows: who has joined, who is forgotten, and where it is itself.
    pub fn learn(&mut self, other: &Registry) {
        for (number, member) in other.regions.iter().filter(|(number, _)| **number != self.me) {
            let known = self.regions.entry(*number).or_insert_with(|| member.clone());
            if *number == other.me && known.id == member.id && !member.addresses.is_empty() {
                known.addresses.clone_from(&member.addresses);
            }
        }
        self.forgotten = self.forgotten.union(other.forgotten).without(self.me);
        if other.forgotten.contains(self.me) && self.phase != Phase::Leaving {
            self.phase = Phase::Behind;
        }
    }
}

fn name_of(number: Region, mark: &str) -> String {
    format!("{SETTING_PREFIX}{}{mark}", number.number())
}

#[cfg(test)]
mod tests {
    use super::*;

    const EU: &str = "region:0 000000000000000a eu a:1 b:1\nregion:1 000000000000000b us c:1\nregion:1:paused yes\nregion:self 00000000000000ff 0 online\n";
    const US: &str = "region:0 a eu old:1\nregion:1 b us d:2\nregion:2 c asia\nregion:2:forgotten yes\nregion:self ff 1 filling 0\n";

    #[test]
    fn a_registry_is_its_text() {
        let eu = Registry::from_text(EU).unwrap();
        assert_eq!(
            (eu.to_text().as_str(), eu.find("us"), eu.free_number()),
            (EU, Region::new(1), Region::new(2))
        );
        for text in [
            "",
            "region:self ff 0 online",
            "region:0 a e u\nregion:self ff 0",
            "region:0 a e,u\nregion:self ff 0 online",
        ] {
            assert_eq!(Registry::from_text(text), None, "{text}");
        }
    }

    #[test]
    fn a_region_comes_to_be_with_the_last_setting_and_ends_with_the_first() {
        let eu = Registry::from_text(EU).unwrap();
        assert_eq!(Registry::changes(&BTreeMap::new(), Some(&eu)).last().unwrap().0, SELF);
        assert_eq!(Registry::changes(&eu.settings(), None)[0], (SELF.into(), None));
    }

    #[test]
    fn a_region_learns_of_others_and_keeps_what_is_its_own() {
        let (eu, us) = (Registry::from_text(EU).unwrap(), Registry::from_text(US).unwrap());
        let mut wiser = eu.clone();
        wiser.learn(&us);
        let changes: Vec<String> = Registry::changes(&eu.settings(), Some(&wiser))
            .into_iter()
            .map(|(n, v)| format!("{n}={}", v.unwrap()))
            .collect();
        assert_eq!(
            changes,
            ["region:1=000000000000000b us d:2", "region:2=000000000000000c asia", "region:2:forgotten=yes"]
        );
    }

    #[test]
    fn a_region_that_hears_that_it_is_forgotten_is_behind() {
        let mut eu = Registry::from_text(EU).unwrap();
        eu.learn(&Registry::from_text(&format!("{US}region:0:forgotten yes\n")).unwrap());
        assert_eq!((eu.phase, eu.forgotten.contains(eu.me)), (Phase::Behind, false));
    }
}
