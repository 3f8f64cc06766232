/* A tool for valgrind that counts the writes of workers to cache lines that several of them use. shared_lines.py builds it.
 *
 * A thread counts as a worker once it has run LOLWUT. Each LOLWUT prints the lines that were shared since the one before:
 * "line CHANGES WRITES FUNCTION" for each, with how often its user changed and the function that wrote last; and then "=====".
 * A line counts only if two workers use the same word of it. Which other objects are neighbours differs from run to run. */

#include "pub_tool_basics.h"
#include "pub_tool_debuginfo.h"
#include "pub_tool_hashtable.h"
#include "pub_tool_libcbase.h"
#include "pub_tool_libcprint.h"
#include "pub_tool_machine.h"
#include "pub_tool_mallocfree.h"
#include "pub_tool_threadstate.h"
#include "pub_tool_tooliface.h"

#define LINE_BYTES 64
#define MARKER "node::commands::lolwut::lolwut"

typedef struct Line {
    struct Line *next; /* The table wants these two first. */
    UWord number;
    ThreadId user, first_user;
    UChar words[2]; /* One bit for each that the first user has used, and that others have. */
    ULong changes;
    ULong writes;
    Addr writer;
} Line;

static VgHashTable *lines;
static ULong workers; /* One bit for each thread. */

static ULong own_bit(void) { return 1ULL << VG_(get_running_tid)() % 64; }

/* `writer` is the address of the instruction, or 0 for a read. */
static void on_access(Addr address, Addr writer) {
    if (!(workers & own_bit())) return;
    Line *line = VG_(HT_lookup)(lines, address / LINE_BYTES);
    if (!line) {
        line = VG_(calloc)("line", 1, sizeof(Line));
        line->number = address / LINE_BYTES;
        line->first_user = VG_(get_running_tid)();
        VG_(HT_add_node)(lines, line);
    }
    line->words[line->first_user != VG_(get_running_tid)()] |= 1 << address % LINE_BYTES / 8;
    line->changes += line->user && line->user != VG_(get_running_tid)();
    line->user = VG_(get_running_tid)();
    if (writer) line->writes++, line->writer = writer;
}

static void on_marker(void) {
    const HChar *name;
    VG_(HT_ResetIter)(lines);
    for (Line *line; (line = VG_(HT_Next)(lines));) {
        if (!line->writes || !(line->words[0] & line->words[1])) continue;
        Bool is_named = VG_(get_fnname)(VG_(current_DiEpoch)(), line->writer, &name);
        VG_(printf)("line %llu %llu %s\n", line->changes, line->writes, is_named ? name : "?");
    }
    VG_(printf)("=====\n");
    VG_(HT_destruct)(lines, VG_(free));
    lines = VG_(HT_construct)("lines");
    workers |= own_bit();
}

static void add_call(IRSB *block, const HChar *name, void *function, IRExpr **arguments) {
    addStmtToIRSB(block, IRStmt_Dirty(unsafeIRDirty_0_N(0, name, VG_(fnptr_to_fnentry)(function), arguments)));
}

static void add_access(IRSB *block, IRExpr *address, Addr writer) {
    add_call(block, "on_access", on_access, mkIRExprVec_2(address, mkIRExpr_HWord(writer)));
}

static IRSB *instrument(VgCallbackClosure *closure, IRSB *in, const VexGuestLayout *layout, const VexGuestExtents *extents,
                        const VexArchInfo *machine, IRType guest_word, IRType host_word) {
    IRSB *out = deepCopyIRSBExceptStmts(in);
    const HChar *name;
    Addr at = 0;
    for (Int i = 0; i < in->stmts_used; i++) {
        IRStmt *statement = in->stmts[i];
        if (at && statement->tag == Ist_Store) add_access(out, statement->Ist.Store.addr, at);
        if (at && statement->tag == Ist_CAS) add_access(out, statement->Ist.CAS.details->addr, at);
        if (at && statement->tag == Ist_LLSC) add_access(out, statement->Ist.LLSC.addr, statement->Ist.LLSC.storedata ? at : 0);
        if (at && statement->tag == Ist_WrTmp && statement->Ist.WrTmp.data->tag == Iex_Load)
            add_access(out, statement->Ist.WrTmp.data->Iex.Load.addr, 0);
        addStmtToIRSB(out, statement);
        if (statement->tag != Ist_IMark) continue;
        at = statement->Ist.IMark.addr;
        if (VG_(get_fnname_if_entry)(VG_(current_DiEpoch)(), at, &name) && VG_(strcmp)(name, MARKER) == 0)
            add_call(out, "on_marker", on_marker, mkIRExprVec_0());
    }
    return out;
}

static void begin(void) { lines = VG_(HT_construct)("lines"); }
static void end(Int code) {}

static void describe(void) {
    VG_(details_name)("lines");
    VG_(details_description)("writes to shared cache lines");
    VG_(details_copyright_author)("");
    VG_(details_bug_reports_to)("Shoal");
    VG_(basic_tool_funcs)(begin, instrument, end);
}

VG_DETERMINE_INTERFACE_VERSION(describe)
