//! What a register, a table or an argument may hold, in any run of a script.

use smallvec::SmallVec;

/// One thing that a value may be. `nil` and booleans are left out: nothing can be called or looked up with them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Atom {
    /// Any string or number, or an object that has escaped or was never followed.
    Unknown,
    /// A string of the script's text, by its place among them.
    Text(u32),
    Int(u32),
    /// An element of `KEYS`.
    Key,
    /// This element of `ARGV`, from 1.
    Arg(u32),
    AnyArg,
    // From here on: objects that are followed.
    Keys,
    Argv,
    /// The tables that one constructor makes.
    Table(u32),
    /// The closures of one function.
    Closure(u32),
    /// The table `redis` or `server`.
    Redis,
    /// The library `table`.
    TableLibrary,
    Builtin(Builtin),
}

/// Functions of the sandbox of which is known what they do with their arguments.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Builtin {
    /// `redis.call` and `redis.pcall`.
    Command,
    Register,
    Pcall,
    Unpack,
    /// `pairs` and `ipairs`.
    Pairs,
    /// `next`, and what those two give.
    Next,
    Insert,
    Remove,
    /// It neither changes, keeps nor returns its arguments.
    Reads,
}

impl Atom {
    fn is_plain(self) -> bool {
        self < Atom::Keys
    }
}

/// Plain atoms of one value. With more it counts as unknown. A choice: more commands than a script picks among.
const PLAIN_MAX: usize = 16;

/// A set of atoms, ascending. It only grows; [`Atom::Unknown`] stands for all plain ones.
#[derive(Clone, Default, Debug)]
pub struct Value(SmallVec<[Atom; 2]>);

impl From<Atom> for Value {
    fn from(atom: Atom) -> Value {
        Value(SmallVec::from_slice(&[atom]))
    }
}

impl Value {
    pub fn atoms(&self) -> impl Iterator<Item = Atom> + '_ {
        self.0.iter().copied()
    }
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether that was new.
    pub fn add(&mut self, atom: Atom) -> bool {
        let Err(place) = self.0.binary_search(&atom) else { return false };
        if atom.is_plain() && self.0.first() == Some(&Atom::Unknown) {
            return false;
        }
        self.0.insert(place, atom);
        if atom == Atom::Unknown || self.0.get(PLAIN_MAX).is_some_and(|atom| atom.is_plain()) {
            self.0.retain(|atom| !atom.is_plain());
            self.0.insert(0, Atom::Unknown);
        }
        true
    }

    /// Whether it has grown.
    pub fn join(&mut self, other: &Value) -> bool {
        other.atoms().fold(false, |has_grown, atom| self.add(atom) | has_grown)
    }
}

/// Values that a list tells apart. A function that calls itself with one more argument would have no end.
const LISTED_MAX: usize = 256;

/// Arguments or results.
#[derive(Clone, Default, Debug)]
pub struct List {
    pub first: Vec<Value>,
    /// What may stand at each place behind those.
    pub rest: Value,
}

impl List {
    /// Any number of such values.
    pub fn all(rest: impl Into<Value>) -> List {
        List { first: Vec::new(), rest: rest.into() }
    }
    pub fn of(first: impl Into<Vec<Value>>) -> List {
        List { first: first.into(), rest: Value::default() }
    }
    pub fn get(&self, place: usize) -> &Value {
        self.first.get(place).unwrap_or(&self.rest)
    }
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.first.iter().chain([&self.rest])
    }
    /// Without its first values.
    pub fn skip(&self, count: usize) -> List {
        List { first: self.first.iter().skip(count).cloned().collect(), rest: self.rest.clone() }
    }
    /// With these values before it.
    pub fn behind(self, mut first: Vec<Value>) -> List {
        first.extend(self.first);
        List { first, rest: self.rest }
    }

    /// Whether it has grown.
    pub fn join(&mut self, other: &List) -> bool {
        let len = self.first.len().max(other.first.len().min(LISTED_MAX));
        self.first.resize(len, self.rest.clone());
        let mut has_grown = self.rest.join(&other.rest);
        for (place, value) in self.first.iter_mut().enumerate() {
            has_grown |= value.join(other.get(place));
        }
        for value in other.first.iter().skip(len) {
            has_grown |= self.rest.join(value);
        }
        has_grown
    }
}
