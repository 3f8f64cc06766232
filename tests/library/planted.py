#!/usr/bin/env python3
"""Tests the comparison of signatures.py with changes that are planted in two small crates. It compiles nothing of Shoal."""

import tempfile
import unittest
from pathlib import Path

from build import RUSTDOC, run
from old_names import names_in
from paths import Crates
from reachable import read_reachable
from surface import Surface, broken, grown, surface_of

# `high` depends on `low`.
SOURCE = """
pub struct Slot(u16);
// high
pub use low::Slot;
pub mod store {
    pub struct Settings { pub port: u16 }
    pub struct Store { pub len: usize, secret: u8 }
    impl Store {
        pub fn new(settings: Settings) -> Store { loop {} }
    }
    #[derive(Clone)]
    pub enum Policy { Lru, Random { seed: u64 } }
    #[non_exhaustive]
    pub enum Error { Full }
    pub trait Disk { fn sync(&self); fn name(&self) {} }
    pub struct Pool<T>(Option<T>);
    impl<T: Clone> Pool<T> { pub fn take(&self) {} }
    pub fn count(slot: low::Slot, limit: u32) -> crate::inner::Handle { loop {} }
}
pub use store::Settings as Config;
mod inner { pub struct Unused; pub struct Handle; impl Handle { pub fn close(self) {} pub(crate) fn own() {} } }
trait Private {} impl Private for Slot {}
"""
SETTINGS = "pub struct Settings { pub port: u16 }"
STORE = "impl Store {"


def crates_of(source: str) -> Crates:
    with tempfile.TemporaryDirectory() as folder:
        documents = {}
        for crate, text in zip(("low", "high"), source.split("// high"), strict=True):
            file = Path(folder, f"{crate}.rs")
            file.write_text(text)
            options = ["--edition=2024", "--crate-type=lib", "--out-dir", folder, str(file)]
            if crate == "low":
                run("rustc", "--emit=metadata", "--cap-lints=allow", *options)
            else:
                options += ["--extern", f"low={folder}/liblow.rmeta"]
            run(RUSTDOC, *options)
            documents[crate] = read_reachable(file.with_suffix(".json"))
        return Crates(documents)


class Planted(unittest.TestCase):
    old: Surface

    @classmethod
    def setUpClass(cls) -> None:
        cls.old = surface_of(crates_of(SOURCE))

    def after(self, changes: dict[str, str]) -> Surface:
        source = SOURCE
        for before, after in changes.items():
            self.assertEqual(source.count(before), 1, before)
            source = source.replace(before, after)
        return surface_of(crates_of(source), self.old)

    def test_a_break_is_named(self) -> None:
        for before, after, report in [
            ("pub fn count", "fn count", "changed: pub fn high::store::count("),
            ("limit: u32", "limit: u64", "changed: pub fn high::store::count(high::Slot, u32)"),
            ("pub len: usize", "pub len: u32", "changed: pub high::store::Store::len: usize"),
            ("pub use store::Settings as Config;", "", "changed: pub struct high::Config"),
            ("pub use low::Slot;", "pub struct Slot(u16);", "changed: pub use high::Slot as low::Slot"),
            ("port: u16", "port: u16, #[doc(hidden)] pub tls: bool", "new in struct high::Config: tls"),
            ("port: u16", "port: u16, tls: bool", "in full: struct high::Config"),
            ("Lru,", "Lru, #[doc(hidden)] Lfu,", "new in enum high::store::Policy: Lfu"),
            ("seed: u64", "seed: u64, step: u8", "new in variant high::store::Policy::Random: step"),
            ("#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]", "in full: enum high::store::Policy"),
            ("#[derive(Clone)]", "", "changed: impl core::clone::Clone for high::store::Policy"),
            ("fn sync(&self);", "fn sync(&self); #[doc(hidden)] fn trim(&self);", "required by trait high::store::Disk: trim"),
            ("fn name(&self) {}", "fn name(&self);", "required by trait high::store::Disk: name"),
            ("fn sync(&self);", "fn sync(&self); fn each<T>(&self) {}", "changed: dyn high::store::Disk"),
            ("secret: u8", "secret: std::rc::Rc<u8>", "changed: impl core::marker::Send for high::store::Store"),
            ("T: Clone", "T: Copy", "changed: pub fn high::store::Pool<T>::take"),
            ("close(self)", "close(self, now: bool)", "changed: pub fn high::_::Handle::close(self)"),
        ]:
            with self.subTest(before=before, after=after):
                self.assertIn(report, "\n".join(broken(self.old, self.after({before: after}))))

    def test_growth_is_named_and_breaks_nothing(self) -> None:
        for before, after, line in [
            ("mod inner", "pub fn more() {} mod inner", "pub fn high::more()"),
            ("mod inner", "pub mod more { pub struct More; } mod inner", "pub struct high::more::More"),
            ("mod inner", "mod m { pub const N: u8 = 1; } pub use m::*; mod inner", "pub const high::N: u8"),
            (STORE, STORE + "pub fn more(&self) {}", "pub fn high::store::Store::more(&self)"),
            ("secret: u8", "secret: u8, pub more: u8", "pub high::store::Store::more: u8"),
            ("Full", "Full, More", "pub high::store::Error::More"),
            ("fn sync(&self);", "fn sync(&self); fn more(&self) {}", "pub fn high::store::Disk::more(&self)"),
        ]:
            with self.subTest(after=after):
                new = self.after({before: after})
                self.assertEqual((broken(self.old, new), grown(self.old, new)), ([], {line}))

    def test_moves_and_hidden_items_pass(self) -> None:
        compat = "mod compat { #[doc(hidden)] #[deprecated] %s } #[doc(hidden)] pub use compat::*;"
        moved = "pub mod tuning { pub struct Options { pub port: u16 } } mod inner"
        for changes in [
            {SETTINGS: compat % "pub use crate::tuning::Options as Settings;", "mod inner": moved},
            {SETTINGS: compat % "pub type Settings = crate::tuning::Options;", "mod inner": moved},
            {SETTINGS: "pub use low::Settings;", "// high": SETTINGS + "// high"},
            {"pub mod store {": "#[doc(hidden)] pub use keys as store; pub mod keys {"},
            {"mod inner": "#[doc(hidden)] pub mod more { pub struct More; impl More { pub fn f() {} } } mod inner"},
            {STORE: "#[doc(hidden)] impl Store { pub fn a() {} } impl Store { #[doc(hidden)] pub fn b() {} pub(crate) fn c() {}"},
            {"secret: u8": "secret: u8, more: u8", "Slot(u16);": "Slot { number: u16 }"},
            {"trait Private {} impl Private for Slot {}": "", "pub struct Unused;": "", "pub(crate) fn own() {}": ""},
            {"Full": "Full, #[doc(hidden)] More", "derive(Clone)": "derive(Clone, Debug)"},
            {"(settings: Settings) -> Store": "(wanted: crate::Config) -> Self", "pub fn new": "pub const fn new"},
        ]:
            with self.subTest(changes=changes):
                new = self.after(changes)
                self.assertEqual((broken(self.old, new), grown(self.old, new)), ([], set()))

    def test_earlier_names_are_found_by_their_kind(self) -> None:
        names = names_in(crates_of(SOURCE))
        self.assertLessEqual({"field@high::Config::port", "value@high::store::Store::new", "fn@high::store::count"}, names)
        self.assertFalse({"value@high::Config::port", "field@high::store::Store::secret", "mod@high::inner"} & names)


if __name__ == "__main__":
    unittest.main()
