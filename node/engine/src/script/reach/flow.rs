//! Finds what a script may hand to `redis.call`, without running it: an abstract interpretation of its bytecode.
//!
//! Each function is gone through with sets of values in its registers, again and again until no set grows. All calls of a function
//! share its parameters and results, and all fields of a table share one set.
//!
//! An object *escapes* when it gets where it is not followed: into an unknown function or table, or to a metamethod. From then on
//! anything may be done with it. A table that has escaped may hold anything, and a closure may be called with anything. If
//! `redis.call` escapes, nothing is known of the script.
//!
//! Invariant: a value of any run is among the atoms of its register, or is an object that has escaped while a plain atom is there.
//! It rests on the sandbox: globals are read-only, and only `_G`, `load` and `loadstring` reach them by a name that is not in the code.
//!
//! A library outlives a call, so it could keep a key of one call for the next. Only an upvalue or a table can keep something.
//! Therefore all that its functions store there escapes, and with a closure that escapes the keys and arguments do, which it may hold.

use super::bytecode::{Constant, FIRST_CONSTANT, Function, Instruction, op};
use super::value::{Atom, Builtin, List, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Steps and joined atoms until it gives up. A choice: eight times the 122 000 of BullMQ's longest script.
const WORK_MAX: usize = 1_000_000;

/// A function, and an instruction or a register of it.
type Place = (usize, usize);

/// What is known of a script or a library.
#[derive(Default)]
pub struct Flow<'a> {
    functions: &'a [Function<'a>],
    is_library: bool,
    texts: Vec<&'a [u8]>,
    text_places: BTreeMap<&'a [u8], u32>,
    /// Of the functions that are called.
    parameters: BTreeMap<usize, List>,
    results: BTreeMap<usize, List>,
    /// Which registers the upvalues of each function are.
    upvalues: BTreeMap<usize, Vec<Place>>,
    /// What the registers hold that closures share.
    shared: BTreeMap<Place, Value>,
    /// The registers where jumps arrive.
    frames: BTreeMap<Place, Frame>,
    tables: BTreeMap<u32, Value>,
    escaped: BTreeSet<Atom>,
    /// Which function calls which.
    calls: BTreeSet<(usize, usize)>,
    /// The arguments of `redis.call`, by where it is called.
    commands: BTreeMap<Place, List>,
    /// Names and callbacks of `redis.register_function`, likewise.
    registered: BTreeMap<Place, List>,
    /// The instruction that is looked at.
    at: Place,
    has_grown: bool,
    work: usize,
}

#[derive(Clone)]
struct Frame {
    registers: Vec<Register>,
    /// Results of a number that is not fixed, and the register where they begin. The next instruction takes them.
    top: (usize, List),
}

#[derive(Clone, Default)]
struct Register {
    value: Value,
    /// A closure has it as an upvalue.
    is_shared: bool,
}

impl<'a> Flow<'a> {
    /// `None`: the script may call any command with any key.
    pub fn of(functions: &'a [Function<'a>], is_library: bool) -> Option<Flow<'a>> {
        let mut flow = Flow { functions, is_library, has_grown: true, ..Flow::default() };
        flow.parameters.insert(0, List::default());
        while std::mem::take(&mut flow.has_grown) {
            for function in 0..functions.len() {
                flow.go_through(function)?;
            }
            flow.follow_escaped();
            flow.work += functions.len();
        }
        let is_lost = flow.has_escaped(Atom::Redis) || flow.has_escaped(Atom::Builtin(Builtin::Command));
        (!is_lost).then_some(flow)
    }

    pub fn text(&self, place: u32) -> &'a [u8] {
        self.texts[place as usize]
    }
    pub fn has_escaped(&self, atom: Atom) -> bool {
        self.escaped.contains(&atom)
    }

    /// The commands of a script, each with its arguments.
    pub fn commands(&self) -> impl Iterator<Item = &List> {
        self.commands.values()
    }

    /// The commands of a library's function.
    pub fn commands_of(&self, name: &str) -> impl Iterator<Item = &List> {
        let may_be_it = |atom| match atom {
            Atom::Text(text) => self.text(text) == name.as_bytes(),
            atom => atom < Atom::Keys,
        };
        let registered = self.registered.values().filter(|args| args.get(0).atoms().any(may_be_it));
        let roots = registered.flat_map(|args| args.get(1).atoms()).chain(self.escaped.iter().copied());
        let mut left: Vec<usize> = closures(roots).collect();
        let mut reached = BTreeSet::new();
        while let Some(function) = left.pop() {
            if reached.insert(function) {
                left.extend(self.calls.range((function, 0)..(function + 1, 0)).map(|(_, called)| called));
            }
        }
        let of_function = |function| self.commands.range((function, 0)..(function + 1, 0));
        reached.into_iter().flat_map(of_function).map(|(_, args)| args)
    }

    /// `None`: it has taken too long.
    fn go_through(&mut self, number: usize) -> Option<()> {
        let Some(parameters) = self.parameters.get(&number).cloned() else { return Some(()) };
        let function = &self.functions[number];
        let mut registers = vec![Register::default(); function.registers];
        for (place, register) in registers.iter_mut().enumerate().take(function.parameters) {
            register.value = parameters.get(place).clone();
        }
        if function.has_arg_table {
            self.escape_all(&parameters.skip(function.parameters));
            registers[function.parameters].value = Atom::Unknown.into();
        }
        let mut frame = Some(Frame { registers, top: Default::default() });
        let mut pc = 0;
        while let Some(&instruction) = function.code.get(pc) {
            self.at = (number, pc);
            if self.frames.contains_key(&self.at) {
                frame.iter().for_each(|frame| self.jump(frame, pc));
                frame = self.frames.get(&self.at).cloned();
            }
            frame.take_if(|frame| !self.step(frame, instruction));
            // Some are followed by words that are no instructions.
            pc += match instruction.op() {
                op::CLOSURE => 1 + self.functions[function.inner[instruction.bx()]].upvalues,
                op::SETLIST if instruction.c() == 0 => 2,
                _ => 1,
            };
            self.work += 1;
            if self.work > WORK_MAX {
                return None;
            }
        }
        Some(())
    }

    /// Follows `luaV_execute`. False: the next instruction does not follow this one.
    fn step(&mut self, frame: &mut Frame, instruction: Instruction) -> bool {
        let (a, b, c) = (instruction.a(), instruction.b(), instruction.c());
        let (function, pc) = self.at;
        match instruction.op() {
            op::LOADBOOL if c != 0 => {
                self.set(frame, a, Value::default());
                self.jump(frame, pc + 2);
                return false;
            }
            op::LOADNIL => (a..=b).for_each(|register| self.set(frame, register, Value::default())),
            op::SETGLOBAL => self.escape(&self.get(frame, a)),
            op::SETUPVAL => {
                let value = self.stored(self.get(frame, a));
                self.share(self.upvalues[&function][b], &value);
            }
            op::SETTABLE => {
                let (key, value) = (self.operand(frame, b), self.operand(frame, c));
                self.escape(&key);
                self.store(&self.get(frame, a), &List::all(value));
            }
            op::SETLIST => self.store(&self.get(frame, a), &self.list(frame, a + 1, (b > 0).then_some(b))),
            op::SELF => {
                let (table, key) = (self.get(frame, b), self.operand(frame, c));
                let method = self.index(&table, &key);
                self.set(frame, a + 1, table);
                self.set(frame, a, method);
            }
            op::JMP | op::FORPREP => {
                self.jump(frame, instruction.target(pc));
                return false;
            }
            // Comparisons have a metamethod only where both operands have escaped.
            op::EQ..=op::TEST => self.jump(frame, pc + 2),
            op::TESTSET => {
                self.jump(frame, pc + 2);
                self.set(frame, a, self.get(frame, b));
            }
            // A RETURN follows a tail call.
            op::CALL | op::TAILCALL => {
                let results = self.call(&self.get(frame, a), &self.list(frame, a + 1, b.checked_sub(1)));
                self.set_list(frame, a, c.checked_sub(1), results);
            }
            op::RETURN => {
                let results = self.list(frame, a, b.checked_sub(1));
                self.has_grown |= self.results.entry(function).or_default().join(&results);
                return false;
            }
            op::FORLOOP => {
                [a, a + 3].into_iter().for_each(|register| self.set(frame, register, Atom::Unknown.into()));
                self.jump(frame, instruction.target(pc));
            }
            op::TFORLOOP => {
                let results = self.call(&self.get(frame, a), &self.list(frame, a + 1, Some(2)));
                self.set(frame, a + 2, results.get(0).clone());
                self.set_list(frame, a + 3, Some(c), results);
                self.jump(frame, pc + 2);
            }
            op::CLOSE => {
                for register in a..frame.registers.len() {
                    frame.registers[register] =
                        Register { value: self.get(frame, register), is_shared: false };
                }
            }
            op::VARARG => {
                let further = self.parameters[&function].skip(self.functions[function].parameters);
                self.set_list(frame, a, b.checked_sub(1), further);
            }
            _ => {
                let value = self.evaluate(frame, instruction);
                self.set(frame, a, value);
            }
        }
        true
    }

    /// What an instruction gives that sets one register.
    fn evaluate(&mut self, frame: &mut Frame, instruction: Instruction) -> Value {
        let (b, c) = (instruction.b(), instruction.c());
        let function = &self.functions[self.at.0];
        let operands = match instruction.op() {
            op::MOVE => return self.get(frame, b),
            op::LOADK => return self.constant(instruction.bx()),
            op::LOADBOOL | op::NOT => return Value::default(),
            op::GETUPVAL => return self.shared[&self.upvalues[&self.at.0][b]].clone(),
            op::GETGLOBAL => return self.global(function.constants[instruction.bx()]).into(),
            op::GETTABLE => {
                let key = self.operand(frame, c);
                return self.index(&self.get(frame, b), &key);
            }
            op::NEWTABLE => return Atom::Table((self.at.1 * self.functions.len() + self.at.0) as u32).into(),
            op::CLOSURE => return self.closure(frame, function.inner[instruction.bx()]).into(),
            // In Lua 5.1 the length of a table has no metamethod.
            op::LEN => List::default(),
            op::ADD..=op::POW => List::of([self.operand(frame, b), self.operand(frame, c)]),
            op::UNM => self.list(frame, b, Some(1)),
            op::CONCAT => self.list(frame, b, Some(c - b + 1)),
            other => unreachable!("Lua 5.1 has no instruction {other}"),
        };
        self.escape_all(&operands);
        Atom::Unknown.into()
    }

    fn jump(&mut self, frame: &Frame, target: usize) {
        self.work += frame.registers.len();
        let mut has_grown = false;
        let there = self.frames.entry((self.at.0, target)).or_insert_with(|| {
            has_grown = true;
            frame.clone()
        });
        for (there, here) in there.registers.iter_mut().zip(&frame.registers) {
            self.work += here.value.atoms().count();
            has_grown |= there.value.join(&here.value) | (here.is_shared && !there.is_shared);
            there.is_shared |= here.is_shared;
        }
        // What lies ahead is still gone through.
        self.has_grown |= has_grown && target < self.at.1;
    }

    fn get(&self, frame: &Frame, register: usize) -> Value {
        match &frame.registers[register] {
            Register { is_shared: true, value } => {
                let mut all = self.shared[&(self.at.0, register)].clone();
                all.join(value);
                all
            }
            Register { value, .. } => value.clone(),
        }
    }

    fn set(&mut self, frame: &mut Frame, register: usize, value: Value) {
        if frame.registers[register].is_shared {
            self.share((self.at.0, register), &value);
        }
        frame.registers[register].value = value;
    }

    fn share(&mut self, register: Place, value: &Value) {
        self.has_grown |= self.shared.entry(register).or_default().join(value);
    }

    /// The values from a register on. `count` `None`: up to the top.
    fn list(&self, frame: &Frame, from: usize, count: Option<usize>) -> List {
        let up_to = |end: usize| (from..end).map(|register| self.get(frame, register)).collect::<Vec<_>>();
        match count {
            Some(count) => List::of(up_to(from + count)),
            None => frame.top.1.clone().behind(up_to(frame.top.0)),
        }
    }

    fn set_list(&mut self, frame: &mut Frame, from: usize, count: Option<usize>, list: List) {
        match count {
            Some(count) => {
                (0..count).for_each(|place| self.set(frame, from + place, list.get(place).clone()))
            }
            None => frame.top = (from, list),
        }
    }

    fn operand(&mut self, frame: &Frame, operand: usize) -> Value {
        match operand.checked_sub(FIRST_CONSTANT) {
            Some(constant) => self.constant(constant),
            None => self.get(frame, operand),
        }
    }

    fn constant(&mut self, place: usize) -> Value {
        match self.functions[self.at.0].constants[place] {
            Constant::Nothing => Value::default(),
            Constant::Number(number) if f64::from(number as u32) == number => Atom::Int(number as u32).into(),
            Constant::Number(_) => Atom::Unknown.into(),
            Constant::Text(text) => {
                let place = self.text_places.entry(text).or_insert_with(|| {
                    self.texts.push(text);
                    self.texts.len() as u32 - 1
                });
                Atom::Text(*place).into()
            }
        }
    }

    fn global(&mut self, name: Constant) -> Atom {
        let Constant::Text(name) = name else { unreachable!("the name of a global is a string") };
        match name {
            b"KEYS" => Atom::Keys,
            b"ARGV" => Atom::Argv,
            b"redis" | b"server" => Atom::Redis,
            b"table" => Atom::TableLibrary,
            b"pcall" => Atom::Builtin(Builtin::Pcall),
            b"unpack" => Atom::Builtin(Builtin::Unpack),
            b"pairs" | b"ipairs" => Atom::Builtin(Builtin::Pairs),
            b"next" => Atom::Builtin(Builtin::Next),
            b"type" => Atom::Builtin(Builtin::Reads),
            b"_G" | b"load" | b"loadstring" => {
                self.escape(&Atom::Redis.into());
                Atom::Unknown
            }
            _ => Atom::Unknown,
        }
    }

    fn closure(&mut self, frame: &mut Frame, inner: usize) -> Atom {
        let (function, pc) = self.at;
        let mut upvalues = Vec::new();
        for source in &self.functions[function].code[pc + 1..][..self.functions[inner].upvalues] {
            if source.op() == op::GETUPVAL {
                upvalues.push(self.upvalues[&function][source.b()]);
                continue;
            }
            let register = &mut frame.registers[source.b()];
            register.is_shared = true;
            // `local function` names itself before it is set. The register has what an earlier statement has left there.
            let is_itself = source.b() == self.functions[function].code[pc].a();
            let value = if is_itself { Value::default() } else { register.value.clone() };
            self.share((function, source.b()), &value);
            upvalues.push((function, source.b()));
        }
        self.upvalues.insert(inner, upvalues);
        Atom::Closure(inner as u32)
    }

    fn index(&mut self, table: &Value, key: &Value) -> Value {
        self.escape(key);
        let mut found = Value::default();
        for table in table.atoms() {
            for key in key.atoms() {
                found.join(&self.field(table, key));
            }
            if key.is_empty() {
                // A boolean is a key as well.
                found.join(&self.field(table, Atom::Unknown));
            }
        }
        self.work += found.atoms().count();
        found
    }

    fn field(&self, table: Atom, key: Atom) -> Value {
        let builtin = |builtin| Atom::Builtin(builtin).into();
        match (table, key) {
            (Atom::Keys, _) => Atom::Key.into(),
            (Atom::Argv, Atom::Int(place)) => Atom::Arg(place).into(),
            (Atom::Argv, _) => Atom::AnyArg.into(),
            (Atom::Table(table), _) => self.tables.get(&table).cloned().unwrap_or_default(),
            (Atom::Redis | Atom::TableLibrary, Atom::Text(name)) => match (table, self.text(name)) {
                (Atom::Redis, b"call" | b"pcall") => builtin(Builtin::Command),
                (Atom::Redis, b"register_function") => builtin(Builtin::Register),
                (Atom::TableLibrary, b"insert") => builtin(Builtin::Insert),
                (Atom::TableLibrary, b"remove") => builtin(Builtin::Remove),
                (Atom::TableLibrary, b"getn" | b"concat") => builtin(Builtin::Reads),
                _ => Atom::Unknown.into(),
            },
            (Atom::Redis, _) => {
                let mut any = Value::from(Atom::Unknown);
                any.add(Atom::Builtin(Builtin::Command));
                any
            }
            _ => Atom::Unknown.into(),
        }
    }

    fn elements(&mut self, table: &Value) -> Value {
        self.index(table, &Atom::Unknown.into())
    }

    /// What is read again of a value that is put into a table or an upvalue.
    fn stored(&mut self, value: Value) -> Value {
        if !self.is_library || self.at.0 == 0 {
            return value;
        }
        self.escape(&value);
        Atom::Unknown.into()
    }

    fn store(&mut self, table: &Value, values: &List) {
        for value in values.values() {
            let value = self.stored(value.clone());
            for table in table.atoms() {
                self.work += value.atoms().count();
                if let Atom::Table(table) = table {
                    self.has_grown |= self.tables.entry(table).or_default().join(&value);
                } else {
                    self.escape(&table.into());
                    self.escape(&value);
                }
            }
        }
    }

    fn call(&mut self, callee: &Value, args: &List) -> List {
        let mut results = List::default();
        for callee in callee.atoms() {
            self.work += args.values().map(|value| 1 + value.atoms().count()).sum::<usize>();
            results.join(&match callee {
                Atom::Closure(function) => self.enter(function as usize, args),
                Atom::Builtin(builtin) => self.call_builtin(builtin, args),
                // A table may have `__call`, if it has escaped.
                _ => self.call_unknown(args),
            });
        }
        results
    }

    fn call_unknown(&mut self, args: &List) -> List {
        self.escape_all(args);
        List::all(Atom::Unknown)
    }

    fn enter(&mut self, function: usize, args: &List) -> List {
        self.calls.insert((self.at.0, function));
        self.pass(function, args);
        self.results.get(&function).cloned().unwrap_or_default()
    }

    fn pass(&mut self, function: usize, args: &List) {
        self.has_grown |= !self.parameters.contains_key(&function);
        self.has_grown |= self.parameters.entry(function).or_default().join(args);
    }

    fn call_builtin(&mut self, builtin: Builtin, args: &List) -> List {
        let (first, unknown) = (args.get(0), Value::from(Atom::Unknown));
        match builtin {
            Builtin::Command => _ = self.commands.entry(self.at).or_default().join(args),
            Builtin::Register => self.register(args),
            Builtin::Pcall if first.atoms().any(|atom| atom == Atom::Builtin(Builtin::Pcall)) => {
                return self.call_unknown(args);
            }
            Builtin::Pcall => {
                let mut results = self.call(first, &args.skip(1));
                // An error has escaped where it was raised.
                results.join(&List::of([unknown]));
                return results.behind(vec![Value::default()]);
            }
            Builtin::Unpack => {
                let is_whole = args.first.len() == 1 && args.rest.is_empty();
                let start = if is_whole { Atom::Int(1) } else { Atom::Unknown };
                return List { first: vec![self.index(first, &start.into())], rest: self.elements(first) };
            }
            Builtin::Pairs => return List::of([Atom::Builtin(Builtin::Next).into(), first.clone(), unknown]),
            // Keys of tables have escaped when they were set.
            Builtin::Next => return List::of([unknown, self.elements(first)]),
            Builtin::Insert => self.store(first, &args.skip(1)),
            Builtin::Remove => {
                // The others move up. That matters where their places are told apart.
                if first.atoms().any(|atom| atom == Atom::Argv) {
                    self.escape(&Atom::Argv.into());
                }
                return List::of([self.elements(first)]);
            }
            Builtin::Reads => {}
        }
        List::of([unknown])
    }

    /// It takes a name and a callback, or a table with both.
    fn register(&mut self, args: &List) {
        let mut all = args.get(1).clone();
        for atom in args.get(0).atoms() {
            all.join(&if let Atom::Table(_) = atom { self.field(atom, Atom::Unknown) } else { atom.into() });
        }
        for function in closures(all.atoms()) {
            self.pass(function, &List::of([Atom::Keys.into(), Atom::Argv.into()]));
        }
        self.registered.entry(self.at).or_default().join(&List::all(all));
    }

    fn escape(&mut self, value: &Value) {
        for atom in value.atoms().filter(|atom| *atom >= Atom::Keys) {
            self.has_grown |= self.escaped.insert(atom);
        }
    }

    fn escape_all(&mut self, list: &List) {
        list.values().for_each(|value| self.escape(value));
    }

    /// Does with the objects that have escaped all that may be done with them.
    fn follow_escaped(&mut self) {
        for atom in self.escaped.clone() {
            match atom {
                Atom::Table(table) => {
                    let fields = self.tables.entry(table).or_default();
                    self.has_grown |= fields.add(Atom::Unknown);
                    let fields = fields.clone();
                    self.escape(&fields);
                }
                Atom::Closure(function) => {
                    self.pass(function as usize, &List::all(Atom::Unknown));
                    self.escape_all(&self.results.get(&(function as usize)).cloned().unwrap_or_default());
                    if self.is_library {
                        self.escape_all(&List::of([Atom::Keys.into(), Atom::Argv.into()]));
                    }
                }
                _ => {}
            }
        }
    }
}

fn closures(atoms: impl Iterator<Item = Atom>) -> impl Iterator<Item = usize> {
    atoms.filter_map(|atom| if let Atom::Closure(function) = atom { Some(function as usize) } else { None })
}
