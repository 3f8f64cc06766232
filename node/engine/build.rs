//! Builds Lua 5.1.5 from the sources in the crate `lua-src`, with the corrections that Redis has made to its own copy, a call
//! before large allocations, and some changes for speed.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

/// File, text that is there exactly once, and what takes its place.
const CORRECTIONS: &[(&str, &str, &str)] = &[
    // Strings are hashed whole. With only 32 of their bytes, similar strings take quadratic time.
    ("lstring.c", "size_t step = (l>>5)+1;", "size_t step = 1;"),
    // No bytecode is loaded: Lua does not verify it.
    ("ldo.c", "((c == LUA_SIGNATURE[0]) ? luaU_undump : luaY_parser)", "((void)c, luaY_parser)"),
    // CVE-2025-49844: the chunk's name stays on the stack while it is parsed, so that it is not collected.
    (
        "lparser.c",
        "  luaX_setinput(L, &lexstate, z, luaS_new(L, name));",
        "  TString *source = luaS_new(L, name);\n  setsvalue2s(L, L->top, source);\n  incr_top(L);\n  luaX_setinput(L, &lexstate, z, source);",
    ),
    (
        "lparser.c",
        "  lua_assert(funcstate.prev == NULL);",
        "  L->top--;\n  lua_assert(funcstate.prev == NULL);",
    ),
    // CVE-2025-46817: the range of `unpack`, and the index of an array, must not overflow.
    ("lbaselib.c", "n = e - i + 1;", "n = (long long)e - i < INT_MAX ? e - i + 1 : 0;"),
    ("ltable.c", "if (cast(unsigned int, key-1) <", "if (cast(unsigned int, key)-1 <"),
    // CVE-2025-46819: the count of `=` in the delimiter of a long string must not overflow.
    ("llex.c", "while (ls->current == '=') {", "while (ls->current == '=' && count < (1 << 24)) {"),
    // A few instructions can work on very long strings. `src/script/pause.rs` takes such a script off its worker.
    (
        "lmem.c",
        "  block = (*g->frealloc)(g->ud, block, osize, nsize);",
        "  if (nsize >= 16384 && nsize > osize) shoal_lua_will_allocate(nsize);
  block = (*g->frealloc)(g->ud, block, osize, nsize);",
    ),
];

/// As [`CORRECTIONS`]. They call the functions of [`ADDITIONS`]. Scripts get the same results, except that `pairs` may give names above 64
/// bytes in another order.
const SPEED_UPS: &[(&str, &str, &str)] = &[
    ("lvm.c", "    lua_number2str(s, n);", "    s[shoal_lua_write_number(n, s)] = 0;"),
    (
        "lobject.c",
        "  *result = lua_str2number(s, &endptr);",
        "  if (shoal_lua_read_number(s, result)) return 1;\n  *result = lua_str2number(s, &endptr);",
    ),
    // Short strings keep Redis's hash, so that tables keep its order of names.
    (
        "lstring.c",
        "  for (l1=l; l1>=step;",
        "  if (l > 64) h = hash_long(str, l);\n  else for (l1=l; l1>=step;",
    ),
    (
        "lvm.c",
        "luaH_get(h, key); /* do",
        "ttisstring(key) ? luaH_getstr(h, rawtsvalue(key)) : luaH_get(h, key); /* do",
    ),
    (
        "lapi.c",
        "static TValue *index2adr (",
        "static inline __attribute__((always_inline)) TValue *index2adr (",
    ),
    ("lstate.h", "  struct Table *mt[NUM_TAGS];", "  FreeBlocks blocks;\n  struct Table *mt[NUM_TAGS];"),
    ("lstate.c", "  g->frealloc = f;", "  g->frealloc = f;\n  memset(&g->blocks, 0, sizeof g->blocks);"),
    (
        "lmem.c",
        "(*g->frealloc)(g->ud, block, osize, nsize);",
        "resize_block(&g->blocks, g->frealloc, g->ud, block, osize, nsize);",
    ),
    ("lgc.c", "  /* flip current white */", "  release_blocks(&g->blocks, g->frealloc, g->ud);"),
    (
        "lstate.c",
        "  (*g->frealloc)(g->ud, fromstate(L)",
        "  release_blocks(&g->blocks, g->frealloc, g->ud);\n  (*g->frealloc)(g->ud, fromstate(L)",
    ),
];

/// Stands before Lua's sources.
const ADDITIONS: &str = include_str!("lua_additions.h");

/// The variable by which `packaging/build` gives flags to the C compiler, one on each line.
const PROFILE_FLAGS: &str = "SHOAL_LUA_FLAGS";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=lua_additions.h");
    println!("cargo:rerun-if-env-changed={PROFILE_FLAGS}");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let corrected = out.join("lua");
    fs::create_dir_all(&corrected)?;
    let mut sources = files(&find_sources(&out.join("probe"))?, "c")?;
    sources.extend(files(sources[0].parent().ok_or("a file is in a folder")?, "h")?);
    for path in sources {
        fs::write(corrected.join(path.file_name().ok_or("a file has a name")?), fs::read(&path)?)?;
    }
    for (name, old, new) in CORRECTIONS.iter().chain(SPEED_UPS) {
        let text = fs::read_to_string(corrected.join(name))?;
        if text.matches(old).count() != 1 {
            return Err(format!("{name} of lua-src has changed: `{old}` is not there exactly once").into());
        }
        fs::write(corrected.join(name), text.replace(old, new))?;
    }
    // As one file, so that the compiler inlines the access to tables into the interpreter's loop.
    let includes =
        files(&corrected, "c")?.into_iter().map(|path| format!("#include \"{}\"\n", path.display()));
    fs::write(out.join("all.c"), ADDITIONS.to_string() + &String::from_iter(includes))?;
    let mut build = cc::Build::new();
    build.file(out.join("all.c")).define("luaall_c", None).define("LUA_USE_LINUX", None).warnings(false);
    build.flag_if_supported("-fno-semantic-interposition");
    build.flags(std::env::var(PROFILE_FLAGS).unwrap_or_default().lines());
    if std::env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() {
        build.define("LUA_USE_APICHECK", None);
    }
    // The crate that calls Lua comes behind this one on the linker's command line.
    build.link_lib_modifier("+whole-archive").try_compile("lua")?;
    Ok(())
}

/// `lua-src` compiles its sources but does not say where they are. The compiler does, in its list of dependencies.
fn find_sources(out: &Path) -> Result<PathBuf> {
    let flags = std::env::var("CFLAGS").unwrap_or_default();
    // SAFETY: a build script has one thread.
    unsafe { std::env::set_var("CFLAGS", format!("{flags} -MMD")) };
    let built = lua_src::Build::new().out_dir(out).opt_level("0").try_build(lua_src::Lua51);
    // SAFETY: as above.
    unsafe { std::env::set_var("CFLAGS", flags) };
    let list =
        files(built?.lib_dir(), "d")?.into_iter().next().ok_or("the compiler has listed no dependencies")?;
    // In the syntax of Make: `object: source header ...`.
    let text = fs::read_to_string(list)?.replace("\\\n", " ").replace("\\ ", "\0");
    let source = text.split_whitespace().find(|word| word.ends_with(".c")).ok_or("no source is listed")?;
    Ok(Path::new(&source.replace('\0', " ")).parent().ok_or("a file is in a folder")?.into())
}

/// The files of a folder with this extension, in order.
fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    Ok(paths)
}
