/* A tool for valgrind that counts the writes of workers to cache lines that several of them use. shared_lines.py builds it.
 *
 * It follows each word of eight bytes, since the objects that are neighbours in a line differ from run to run.
 * A thread counts as a worker once it has run LOLWUT. Each LOLWUT prints the words that were shared since the one before:
 * "word CHANGES WRITES FUNCTION" for each, with how often its user changed and the function that wrote last; and then "=====". */

#include "pub_tool_basics.h"
#include "pub_tool_debuginfo.h"
#include "pub_tool_hashtable.h"
#include "pub_tool_libcbase.h"
#include "pub_tool_libcprint.h"
#include "pub_tool_machine.h"
#include "pub_tool_mallocfree.h"
#include "pub_tool_threadstate.h"
#include "pub_tool_tooliface.h"

#define WORD_BYTES 8
#define MARKER "node::commands::lolwut::lolwut"

typedef struct Use {
    struct Use *next; /* The table wants these two first. */
    UWord number;
    ThreadId user;
    ULong changes;
    ULong writes;
    Addr writer;
} Use;

static VgHashTable *words;
static ULong workers; /* One bit for each thread. */

static ULong own_bit(void) { return 1ULL << VG_(get_running_tid)() % 64; }

/* `writer` is the address of the instruction, or 0 for a read. */
static void on_access(Addr address, Addr writer) {
    if (!(workers & own_bit())) return;
    Use *word = VG_(HT_lookup)(words, address / WORD_BYTES);
    if (!word) {
        word = VG_(calloc)("word", 1, sizeof(Use));
        word->number = address / WORD_BYTES;
        VG_(HT_add_node)(words, word);
    }
    word->changes += word->user && word->user != VG_(get_running_tid)();
    word->user = VG_(get_running_tid)();
    if (writer) word->writes++, word->writer = writer;
}

static void on_marker(void) {
    const HChar *name;
    VG_(HT_ResetIter)(words);
    for (Use *word; (word = VG_(HT_Next)(words));) {
        if (!word->writes || !word->changes) continue;
        Bool is_named = VG_(get_fnname)(VG_(current_DiEpoch)(), word->writer, &name);
        VG_(printf)("word %llu %llu %s\n", word->changes, word->writes, is_named ? name : "?");
    }
    VG_(printf)("=====\n");
    VG_(HT_destruct)(words, VG_(free));
    words = VG_(HT_construct)("words");
    workers |= own_bit();
}

static void add_call(IRSB *block, const HChar *name, void *function, IRExpr **arguments) {
    addStmtToIRSB(block, IRStmt_Dirty(unsafeIRDirty_0_N(0, name, VG_(fnptr_to_fnentry)(function), arguments)));
}

static void add_access(IRSB *block, IRExpr *address, Addr writer) {
    add_call(block, "on_access", on_access, mkIRExprVec_2(address, mkIRExpr_HWord(writer)));
}

/* Behind a compare-and-swap, which counts if it succeeds. How often one fails while it waits for a lock depends on the machine. */
static void add_swap(IRSB *block, const IRCAS *swap, Addr writer) {
    IRType type = typeOfIRTemp(block->tyenv, swap->oldLo);
    IROp is_equal = type == Ity_I8 ? Iop_CasCmpEQ8 : type == Ity_I16 ? Iop_CasCmpEQ16 : type == Ity_I32 ? Iop_CasCmpEQ32 : Iop_CasCmpEQ64;
    IRTemp has_swapped = newIRTemp(block->tyenv, Ity_I1);
    addStmtToIRSB(block, IRStmt_WrTmp(has_swapped, IRExpr_Binop(is_equal, IRExpr_RdTmp(swap->oldLo), swap->expdLo)));
    add_access(block, swap->addr, writer);
    block->stmts[block->stmts_used - 1]->Ist.Dirty.details->guard = IRExpr_RdTmp(has_swapped);
}

static IRSB *instrument(VgCallbackClosure *closure, IRSB *in, const VexGuestLayout *layout, const VexGuestExtents *extents,
                        const VexArchInfo *machine, IRType guest_word, IRType host_word) {
    IRSB *out = deepCopyIRSBExceptStmts(in);
    const HChar *name;
    Addr at = 0;
    for (Int i = 0; i < in->stmts_used; i++) {
        IRStmt *statement = in->stmts[i];
        if (at && statement->tag == Ist_Store) add_access(out, statement->Ist.Store.addr, at);
        if (at && statement->tag == Ist_LLSC) add_access(out, statement->Ist.LLSC.addr, statement->Ist.LLSC.storedata ? at : 0);
        if (at && statement->tag == Ist_WrTmp && statement->Ist.WrTmp.data->tag == Iex_Load)
            add_access(out, statement->Ist.WrTmp.data->Iex.Load.addr, 0);
        addStmtToIRSB(out, statement);
        if (at && statement->tag == Ist_CAS) add_swap(out, statement->Ist.CAS.details, at);
        if (statement->tag != Ist_IMark) continue;
        at = statement->Ist.IMark.addr;
        if (VG_(get_fnname_if_entry)(VG_(current_DiEpoch)(), at, &name) && VG_(strcmp)(name, MARKER) == 0)
            add_call(out, "on_marker", on_marker, mkIRExprVec_0());
    }
    return out;
}

static void begin(void) { words = VG_(HT_construct)("words"); }
static void end(Int code) {}

static void describe(void) {
    VG_(details_name)("lines");
    VG_(details_description)("writes to shared cache lines");
    VG_(details_copyright_author)("");
    VG_(details_bug_reports_to)("Shoal");
    VG_(basic_tool_funcs)(begin, instrument, end);
}

VG_DETERMINE_INTERFACE_VERSION(describe)
