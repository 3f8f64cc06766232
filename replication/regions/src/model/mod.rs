//! Regions with plain maps as values: the rules row by row, and random histories.

mod commanded;
mod commands;
mod expiries;
mod field_times;
mod histories;
mod maps;
mod restores;
mod resyncs;
mod rounds;
mod standby;
mod table;
mod twins;
mod world;
