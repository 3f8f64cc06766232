//! Reads what Lua 5.1's compiler has made of a script. Follows `ldump.c` and `lopcodes.h`.
//!
//! The bytes come from the interpreter of this process, never from a client.

/// A function of a script. The first of a list is the script itself.
#[derive(Default)]
pub struct Function<'a> {
    pub upvalues: usize,
    pub parameters: usize,
    /// It finds its further arguments in a table named `arg`, as in Lua 5.0.
    pub has_arg_table: bool,
    pub registers: usize,
    pub code: Vec<Instruction>,
    pub constants: Vec<Constant<'a>>,
    /// The functions that stand in it, by their places in the list.
    pub inner: Vec<usize>,
}

#[derive(Clone, Copy)]
pub enum Constant<'a> {
    /// `nil`, `true` or `false`.
    Nothing,
    Number(f64),
    Text(&'a [u8]),
}

#[derive(Clone, Copy)]
pub struct Instruction(u32);

impl Instruction {
    pub fn op(self) -> u32 {
        self.0 & 0x3F
    }
    pub fn a(self) -> usize {
        (self.0 >> 6 & 0xFF) as usize
    }
    pub fn b(self) -> usize {
        (self.0 >> 23) as usize
    }
    pub fn c(self) -> usize {
        (self.0 >> 14 & 0x1FF) as usize
    }
    pub fn bx(self) -> usize {
        (self.0 >> 14) as usize
    }
    /// Where it jumps to, if it stands at `pc`.
    pub fn target(self, pc: usize) -> usize {
        const BIAS: usize = (1 << 17) - 1;
        pc + 1 + self.bx() - BIAS
    }
}

/// An operand from this number on names a constant, and no register.
pub const FIRST_CONSTANT: usize = 256;

pub mod op {
    pub const MOVE: u32 = 0;
    pub const LOADK: u32 = 1;
    pub const LOADBOOL: u32 = 2;
    pub const LOADNIL: u32 = 3;
    pub const GETUPVAL: u32 = 4;
    pub const GETGLOBAL: u32 = 5;
    pub const GETTABLE: u32 = 6;
    pub const SETGLOBAL: u32 = 7;
    pub const SETUPVAL: u32 = 8;
    pub const SETTABLE: u32 = 9;
    pub const NEWTABLE: u32 = 10;
    pub const SELF: u32 = 11;
    pub const ADD: u32 = 12;
    pub const POW: u32 = 17;
    pub const UNM: u32 = 18;
    pub const NOT: u32 = 19;
    pub const LEN: u32 = 20;
    pub const CONCAT: u32 = 21;
    pub const JMP: u32 = 22;
    pub const EQ: u32 = 23;
    pub const TEST: u32 = 26;
    pub const TESTSET: u32 = 27;
    pub const CALL: u32 = 28;
    pub const TAILCALL: u32 = 29;
    pub const RETURN: u32 = 30;
    pub const FORLOOP: u32 = 31;
    pub const FORPREP: u32 = 32;
    pub const TFORLOOP: u32 = 33;
    pub const SETLIST: u32 = 34;
    pub const CLOSE: u32 = 35;
    pub const CLOSURE: u32 = 36;
    pub const VARARG: u32 = 37;
}

/// Version 5.1, the machine's order of bytes, the sizes of int, size_t, an instruction and a number, and numbers as floats.
const HEADER: [u8; 12] = [
    0x1B,
    b'L',
    b'u',
    b'a',
    0x51,
    0,
    cfg!(target_endian = "little") as u8,
    4,
    size_of::<usize>() as u8,
    4,
    8,
    0,
];

/// All functions of a dump. `None`: it is not one of Lua 5.1.
pub fn read(dump: &[u8]) -> Option<Vec<Function<'_>>> {
    let mut reader = Reader { rest: dump.strip_prefix(&HEADER)?, functions: Vec::new() };
    reader.function()?;
    reader.rest.is_empty().then_some(reader.functions)
}

struct Reader<'a> {
    rest: &'a [u8],
    functions: Vec<Function<'a>>,
}

impl<'a> Reader<'a> {
    /// Gives its place. The compiler nests functions 200 deep at most.
    fn function(&mut self) -> Option<usize> {
        const NEEDS_ARG: u8 = 4;
        let place = self.functions.len();
        self.functions.push(Function::default());
        // The source's name, the first line and the last.
        self.text()?;
        self.bytes::<8>()?;
        let [upvalues, parameters, vararg, registers] = self.bytes()?;
        self.functions[place] = Function {
            upvalues: upvalues.into(),
            parameters: parameters.into(),
            has_arg_table: vararg & NEEDS_ARG != 0,
            registers: registers.into(),
            code: self.list(|reader| reader.int().map(Instruction))?,
            constants: self.list(Reader::constant)?,
            inner: self.list(Reader::function)?,
        };
        // Lines, names of local variables with their ranges, names of upvalues.
        self.list(|reader| reader.int().map(drop))?;
        self.list(|reader| reader.text().and(reader.bytes::<8>()).map(drop))?;
        self.list(|reader| reader.text().map(drop))?;
        Some(place)
    }

    fn constant(&mut self) -> Option<Constant<'a>> {
        match self.bytes()? {
            [0] => Some(Constant::Nothing),
            [1] => self.bytes::<1>().map(|_| Constant::Nothing),
            [3] => self.bytes().map(|bytes| Constant::Number(f64::from_ne_bytes(bytes))),
            [4] => self.text().map(Constant::Text),
            _ => None,
        }
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.int()?).map(|_| item(self)).collect()
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = usize::from_ne_bytes(self.bytes()?);
        // The length counts a zero at the end.
        Some(&self.rest.split_off(..len)?[..len.saturating_sub(1)])
    }

    fn int(&mut self) -> Option<u32> {
        self.bytes().map(u32::from_ne_bytes)
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.rest.split_off(..N)?.try_into().ok()
    }
}
