// RocksDB as a library, for flash.py: no server, no network, one thread. It is set up for point reads of values of a kilobyte:
// blob files, a Bloom filter, no compression, and all compacted before the first read.
//
// usage: flash_rocksdb FOLDER KEYS VALUE_BYTES CACHE_BYTES
// Fills the folder and prints a line. Then each line "MILLISECONDS HOT_PERCENT" of the input makes it read for so long, that share
// of the time from a tenth of the keys, and print the number of reads.

#include <rocksdb/cache.h>
#include <rocksdb/db.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/table.h>

#include <chrono>
#include <iostream>
#include <random>

static void check(const rocksdb::Status& status) {
    if (!status.ok()) {
        std::cerr << status.ToString() << "\n";
        exit(1);
    }
}

static std::string key(long number) {
    char text[32];
    snprintf(text, sizeof text, "key:%012ld", number);
    return text;
}

static rocksdb::DB* open(const char* folder, long cache_bytes) {
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(cache_bytes);
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    rocksdb::Options options;
    options.create_if_missing = options.enable_blob_files = true;
    options.compression = rocksdb::kNoCompression;
    options.blob_cache = table.block_cache;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    rocksdb::DB* db;
    check(rocksdb::DB::Open(options, folder, &db));
    return db;
}

int main(int count, char** words) {
    if (count != 5) return 2;
    const long keys = atol(words[2]), hot = keys / 10;
    rocksdb::DB* db = open(words[1], atol(words[4]));
    const std::string value(atol(words[3]), 'x');
    rocksdb::WriteOptions unlogged;
    unlogged.disableWAL = true;
    for (long number = 0; number < keys; number++) check(db->Put(unlogged, key(number), value));
    check(db->CompactRange({}, nullptr, nullptr));
    std::cout << keys << std::endl;

    using Clock = std::chrono::steady_clock;
    std::mt19937_64 draw(1);
    for (unsigned long ms, hot_percent; std::cin >> ms >> hot_percent;) {
        long reads = 0;
        for (auto end = Clock::now() + std::chrono::milliseconds(ms); Clock::now() < end; reads++) {
            const long number = draw() % 100 < hot_percent ? draw() % hot : hot + draw() % (keys - hot);
            rocksdb::PinnableSlice found;
            check(db->Get({}, db->DefaultColumnFamily(), key(number), &found));
        }
        std::cout << reads << std::endl;
    }
    delete db;
}
