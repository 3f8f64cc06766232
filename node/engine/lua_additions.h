/* What the changes in build.rs call. This stands before Lua's sources. */

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* In src/script/pause.rs and src/script/format.rs. */
void shoal_lua_will_allocate(size_t bytes);
size_t shoal_lua_write_number(double number, char *text);
int shoal_lua_read_number(const char *text, double *number);

/* The hash of a string of at least eight bytes, a word at a time. */
static unsigned int hash_long(const char *text, size_t len) {
  const uint64_t odd = 0x9E3779B97F4A7C15u;
  uint64_t hash = len, word;
  size_t at;
  for (at = 0; at < len; at += 8) {
    memcpy(&word, text + (at + 8 <= len ? at : len - 8), 8);
    hash = (hash ^ word) * odd;
    hash ^= hash >> 32;
  }
  return (unsigned int)(hash * odd >> 32);
}

/*
** Small blocks that an interpreter has freed, by size. A collection frees thousands at once, which is the allocator's worst case, and
** the next scripts ask for the same sizes again. What they have not taken by the next collection is released.
*/
#define BLOCK_STEP 16
#define BLOCK_BYTES_MAX 512
#ifdef LUA_USE_APICHECK
#define FREE_BYTES_MAX 2048 /* so that a memory checker sees most blocks freed */
#else
#define FREE_BYTES_MAX (512 * 1024)
#endif

typedef void *(*Allocator)(void *data, void *block, size_t old_bytes, size_t new_bytes);

typedef struct {
  /* Each block begins with the address of the next. */
  void *first[BLOCK_BYTES_MAX / BLOCK_STEP + 1];
  size_t bytes;
} FreeBlocks;

static inline size_t block_bytes(size_t bytes) {
  return bytes > BLOCK_BYTES_MAX ? bytes : (bytes + BLOCK_STEP - 1) / BLOCK_STEP * BLOCK_STEP;
}

/* NULL: there is no free block of this size. */
static inline void *take_block(FreeBlocks *blocks, size_t bytes) {
  void **block = bytes <= BLOCK_BYTES_MAX ? blocks->first[bytes / BLOCK_STEP] : NULL;
  if (block != NULL) {
    blocks->first[bytes / BLOCK_STEP] = *block;
    blocks->bytes -= bytes;
    __builtin_prefetch(*block, 1);
  }
  return block;
}

static inline void free_block(FreeBlocks *blocks, Allocator allocator, void *data, void *block, size_t bytes) {
  if (bytes > BLOCK_BYTES_MAX || blocks->bytes >= FREE_BYTES_MAX) {
    allocator(data, block, bytes, 0);
    return;
  }
  *(void **)block = blocks->first[bytes / BLOCK_STEP];
  blocks->first[bytes / BLOCK_STEP] = block;
  blocks->bytes += bytes;
}

/* Does what the allocator does. */
static inline void *resize_block(FreeBlocks *blocks, Allocator allocator, void *data, void *block, size_t old_bytes, size_t new_bytes) {
  void *other = NULL;
  old_bytes = block_bytes(old_bytes);
  new_bytes = block_bytes(new_bytes);
  if (old_bytes == new_bytes) return block;
  if (new_bytes > 0) {
    other = take_block(blocks, new_bytes);
    if (other == NULL) return allocator(data, block, old_bytes, new_bytes);
    if (old_bytes > 0) memcpy(other, block, old_bytes < new_bytes ? old_bytes : new_bytes);
  }
  if (old_bytes > 0) free_block(blocks, allocator, data, block, old_bytes);
  return other;
}

static void release_blocks(FreeBlocks *blocks, Allocator allocator, void *data) {
  size_t bytes;
  void *block;
  for (bytes = BLOCK_STEP; bytes <= BLOCK_BYTES_MAX; bytes += BLOCK_STEP) {
    while ((block = take_block(blocks, bytes)) != NULL) allocator(data, block, bytes, 0);
  }
}
