//! Which regions there are, as one of them knows it.
//!
//! It consists of *settings*, which the voters of a cluster decide one by one. A single server has them in its files.
//!
//! | name | value |
//! |---|---|
//! | `region:self` | the id of the data set, this region's number, and its [`Phase`] |
//! | `region:<number>` | the region's id, its name, and addresses of its nodes. For this region no addresses, but maybe the word `writers` |
//! | `region:<number>:paused` | `yes` |
//! | `region:<number>:forgotten` | `yes`, or the id of the region that is meant while another takes its number |

use crate::{Members, Region, RegionSet};
use std::collections::BTreeMap;

/// Of the names of all settings.
pub const SETTING_PREFIX: &str = "region:";
const SELF: &str = "region:self";
const WRITERS: &str = "writers";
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
    /// The last that has got each number, this one too.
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
    /// It tells two regions apart that were given the same number. The first draws it, and each later one has the next.
    pub id: u64,
    pub name: String,
    /// `host:port`, without spaces.
    pub addresses: Vec<String>,
}

impl Member {
    /// Whether it has got its number after another region that had the same.
    #[doc(hidden)]
    pub fn follows(&self, other: &Member) -> bool {
        (1..=u64::from(u32::MAX)).contains(&self.id.wrapping_sub(other.id))
    }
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
        let is_meant =
            |number, text| id(text).is_none_or(|id| member(number).is_some_and(|(_, own)| own.id == id));
        let is_marked =
            |number, mark| setting(&name_of(number, mark)).is_some_and(|text| is_meant(number, text));
        let marked = |mark| all().filter(|number| is_marked(*number, mark)).collect();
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
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for name in before.keys().rev().filter(|name| !after.contains_key(*name)) {
            // A number goes to its next region in one step: the mark names the former one meanwhile.
            let member = name.strip_suffix(":forgotten").filter(|member| after.contains_key(*member));
            let former = member.and_then(|member| before.get(member)?.split(' ').next());
            last.extend(former.map(|_| (name.clone(), None)));
            first.push((name.clone(), former.map(String::from)));
        }
        let new = after.iter().filter(|(name, value)| before.get(*name) != Some(value));
        first
            .into_iter()
            .chain(new.map(|(name, value)| (name.clone(), Some(value.clone()))))
            .chain(last)
            .collect()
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
    /// Whether the slots of all regions have writers (R34). That is stored as a word in the place of this region's own addresses.
    #[doc(hidden)]
    pub fn has_writers(&self) -> bool {
        self.own().addresses.iter().any(|word| word == WRITERS)
    }
    /// See [`Registry::has_writers`]. It is for good.
    #[doc(hidden)]
    pub fn set_writers(&mut self) {
        self.regions.entry(self.me).and_modify(|own| own.addresses = vec![WRITERS.into()]);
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

    /// Gives the number of a forgotten region to another, whose id follows from the former's. `None`: no region is forgotten.
    #[doc(hidden)]
    pub fn give_again(&mut self, member: Member) -> Option<Region> {
        let (number, former) = self.regions.iter().find(|(number, _)| self.forgotten.contains(**number))?;
        let (number, id) = (*number, former.id.wrapping_add(1));
        self.replace_member(number, Member { id, ..member });
        Some(number)
    }
    fn replace_member(&mut self, number: Region, member: Member) {
        self.regions.insert(number, member);
        (self.forgotten, self.paused) = (self.forgotten.without(number), self.paused.without(number));
    }

    /// The region that fills this one: the one that it has joined, unless that is forgotten.
    pub fn source(&self) -> Option<Region> {
        let (Phase::Filling(source), others) = (self.phase, self.members().others) else { return None };
        if others.contains(source) { Some(source) } else { others.iter().next() }
    }

    /// Learns what another region knows: who has joined, who is forgotten, and where it is itself.
    pub fn learn(&mut self, other: &Registry) {
        let is_outdated = |(number, member): &(&Region, &Member)| {
            self.regions.get(number).is_some_and(|own| own.follows(member))
        };
        let outdated: RegionSet =
            other.regions.iter().filter(is_outdated).map(|(number, _)| *number).collect();
        let (me, forgotten) = (self.me, other.forgotten.without_all(outdated));
        for (number, member) in other.regions.iter().filter(|(number, _)| **number != me) {
            if self.regions.get(number).is_some_and(|own| member.follows(own)) {
                self.replace_member(*number, member.clone());
            }
            let known = self.regions.entry(*number).or_insert_with(|| member.clone());
            if *number == other.me && known.id == member.id && !member.addresses.is_empty() {
                known.addresses.clone_from(&member.addresses);
            }
        }
        self.forgotten = self.forgotten.union(forgotten).without(me);
        if forgotten.contains(me) && self.phase != Phase::Leaving {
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
    fn a_number_goes_to_its_next_region_in_one_step_and_no_outdated_registry_takes_it_back() {
        let before = Registry::from_text(US).unwrap();
        let mut after = before.clone();
        let member = Member { id: 0, name: "india".into(), addresses: Vec::new() };
        assert_eq!(after.give_again(member), Region::new(2));
        let mut settings = before.settings();
        for (name, value) in Registry::changes(&before.settings(), Some(&after)) {
            settings.remove(&name);
            settings.extend(value.map(|value| (name, value)));
            let now = Registry::read(|name| settings.get(name).map(String::as_str)).unwrap();
            assert!(now == before || now == after, "{settings:?}");
        }
        assert_eq!(settings, after.settings());
        for (mut own, other) in [(before.clone(), &after), (after.clone(), &before)] {
            own.learn(other);
            assert_eq!(own, after);
        }
    }

    #[test]
    fn a_region_that_hears_that_it_is_forgotten_is_behind() {
        let mut eu = Registry::from_text(EU).unwrap();
        eu.learn(&Registry::from_text(&format!("{US}region:0:forgotten yes\n")).unwrap());
        assert_eq!((eu.phase, eu.forgotten.contains(eu.me)), (Phase::Behind, false));
    }
}
