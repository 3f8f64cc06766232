//! REGION: what operators ask of regions, and what regions ask of each other. See [`crate::regions`].

use super::cluster::digest;
use crate::config::host::is_host;
use crate::env::Env;
use crate::peer::compression::Decompressor;
use crate::regions::digests::{Skipped, SlotDigests};
use crate::regions::directory::{self, is_serving};
use crate::regions::membership::{self, Holdings};
use crate::regions::older::upgrade;
use crate::regions::speakers;
use crate::regions::state::speakers::{Beat, Process};
use crate::regions::wait::Wait;
use crate::regions::{caches, clock, hello, positions, registry, room, status};
use crate::shared::Shared;
use crate::worker::host::{Functions, HostCx};
use engine::execute::session::Face;
use engine::regions::definitions::DEFINE;
use engine::regions::{APPLY, LOAD, NO_REGION};
use engine::spec::{Arg, Command, Group, Handler, flag};
use engine::{Error, HostOutcome};
use proto::resp::Reply;
use proto::{NodeId, Slot, SlotRange};
use regions::{Member, Phase, Region, RegionSet, Registry, WIRE_VERSION, is_region_name};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

type Outcome = Result<HostOutcome, Error>;

const SHOW: Command = Command {
    group: Group::Server,
    since: "7.0.0",
    arity: 2,
    flags: flag::NOSCRIPT | flag::STALE,
    tips: &["nondeterministic_output"],
    run: Handler::Host,
    ..Command::BASE
};
const ADMIN: Command =
    Command { flags: flag::ADMIN | flag::NOSCRIPT | flag::NO_MULTI | flag::STALE, tips: &[], ..SHOW };
const OF_REGION: Command = Command { arity: 3, args: &[Arg::string("name")], ..ADMIN };
const OF_LINK: Command = Command {
    arity: -4,
    args: &[
        Arg::string("region-id"),
        Arg::integer("sender"),
        Arg::block(
            "link",
            &[
                Arg::integer("slots"),
                Arg::integer("lag"),
                Arg::integer("level").optional(),
                Arg::string("ranges").optional(),
            ],
        )
        .optional(),
    ],
    ..ADMIN
};

pub static COMMANDS: &[Command] = &[Command {
    name: "region",
    summary: "Groups the commands about regions that hold the same data and all take writes.",
    complexity: "Each subcommand has its own.",
    arity: -2,
    flags: 0,
    tips: &[],
    run: Handler::Container,
    subcommands: &[
        Command {
            name: "create",
            summary: "Makes this cluster or server the first region. Its data stay.",
            ..OF_REGION
        },
        Command {
            name: "join",
            summary: "Makes this empty cluster or server a region, which the one at this address fills.",
            arity: -5,
            args: &[
                Arg::string("name"),
                Arg::string("host"),
                Arg::integer("port"),
                Arg::word("replace", "REPLACE").optional(),
            ],
            ..ADMIN
        },
        Command {
            name: "leave",
            summary: "Stops writes, sends the other regions what they lack, and goes on alone with the data.",
            ..ADMIN
        },
        Command {
            name: "detach",
            summary: "Makes this copy of a region a plain server or cluster with its data. No region is told.",
            ..ADMIN
        },
        Command { name: "forget", summary: "Gives up another region for good.", ..OF_REGION },
        Command { name: "pause", summary: "Stops sending to another region.", ..OF_REGION },
        Command {
            name: "resume",
            summary: "Sends to another region again. With its own name, a copy asks to speak for its region.",
            ..OF_REGION
        },
        Command {
            name: "yield",
            summary: "Takes another region's data in the slots of this node that cannot be merged with it, and returns their number.",
            ..OF_REGION
        },
        Command { name: "list", summary: "Returns the regions, also those that are forgotten.", ..SHOW },
        Command {
            name: "status",
            summary: "Returns this node's ledgers and conflicts, and how far each other region is behind it.",
            ..SHOW
        },
        Command {
            name: "wait",
            summary: "Waits until so many other regions have all that was written here, and returns how many have.",
            arity: 4,
            flags: flag::NOSCRIPT | flag::NO_MULTI,
            args: &[Arg::integer("numregions"), Arg::integer("timeout")],
            tips: &["request_policy:all_shards", "response_policy:agg_min"],
            ..SHOW
        },
        Command {
            name: "conflicts",
            summary: "Returns the last writes that lost against one which had not seen them. The newest is the first.",
            complexity: "O(N) where N is the number of conflicts returned.",
            arity: -2,
            args: &[Arg::integer("count").optional()],
            tips: SHOW.tips,
            ..ADMIN
        },
        Command {
            name: "unsettled",
            summary: "Returns the keys of a slot with changes that some region may still lack, and those that only this region has evicted.",
            complexity: "O(N) where N is the number of these changes.",
            arity: 3,
            args: &[Arg::integer("slot")],
            tips: SHOW.tips,
            ..ADMIN
        },
        Command {
            name: "hello",
            summary: "An internal command: two regions tell each other which regions there are.",
            arity: 4,
            args: &[Arg::integer("version"), Arg::string("registry")],
            ..ADMIN
        },
        Command {
            name: "admit",
            summary: "An internal command: a region that joins asks for its number.",
            arity: -3,
            args: &[Arg::integer("version"), Arg::string("member").optional().multiple()],
            ..ADMIN
        },
        Command {
            name: "prepare",
            summary: "An internal command: the state and the keys of a node.",
            ..ADMIN
        },
        Command {
            name: "positions",
            summary: "An internal command: how far each slot has each region's changes.",
            ..OF_LINK
        },
        Command { name: "beat", summary: "An internal command: the sign of life of a link.", ..OF_LINK },
        Command {
            name: "home",
            summary: "An internal command: this connection brings commands on keys whose home is here.",
            arity: -2,
            args: &[Arg::string("step").optional().multiple()],
            ..ADMIN
        },
        Command {
            name: "compress",
            summary: "An internal command: all that this connection sends after the reply is compressed.",
            arity: 3,
            args: &[Arg::string("method")],
            ..ADMIN
        },
        Command {
            name: "digest",
            summary: "An internal command: digests of slots, without the keys whose changes are on their way.",
            complexity: "O(N) where N is the size of the data in these slots.",
            arity: 6,
            args: &[
                Arg::integer("version"),
                Arg::integer("start-slot"),
                Arg::integer("end-slot"),
                Arg::string("skipped"),
            ],
            ..ADMIN
        },
        APPLY,
        LOAD,
        DEFINE,
        Command {
            name: "help",
            summary: "Lists the subcommands, each with its syntax and what it does.",
            flags: flag::LOADING | flag::STALE,
            tips: &[],
            ..SHOW
        },
    ],
    ..SHOW
}];

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("region|create", |cx| {
            let name = name(cx)?;
            later(cx, |shared| membership::create(shared, name))
        }),
        ("region|join", join::<E>),
        ("region|leave", |cx| later(cx, membership::leave)),
        ("region|forget", |cx| {
            let name = name(cx)?;
            later(cx, |shared| membership::forget(shared, name))
        }),
        ("region|pause", |cx| {
            let name = name(cx)?;
            later(cx, |shared| {
                membership::with_other(shared, name, |own, other| own.paused = own.paused.with(other))
            })
        }),
        ("region|detach", |cx| later(cx, membership::detach)),
        ("region|resume", |cx| {
            let name = name(cx)?;
            later(cx, |shared| membership::resume(shared, name))
        }),
        ("region|yield", |cx| {
            let count =
                membership::yield_to(cx.shared(), &name(cx)?).map_err(|why| Error::Text(why.into()))?;
            cx.out.int(count as i64);
            Ok(HostOutcome::Done)
        }),
        ("region|list", list::<E>),
        ("region|status", show_status::<E>),
        ("region|wait", wait::<E>),
        ("region|conflicts", conflicts::<E>),
        ("region|unsettled", unsettled::<E>),
        ("region|hello", answer_hello::<E>),
        ("region|admit", admit::<E>),
        ("region|prepare", |cx| {
            let Holdings { phase, keys, other_keys } = Holdings::of(cx.shared());
            cx.out.array(3);
            cx.out.bulk(phase.as_bytes());
            [keys, other_keys].into_iter().for_each(|count| cx.out.int(count as i64));
            Ok(HostOutcome::Done)
        }),
        ("region|positions", |cx| {
            let (registry, sender) = link_of(cx)?;
            // It is not to lapse behind this answer.
            status::note_call(cx.host.shared, sender);
            let asked =
                cx.args.get(7).map(|ranges| positions::unpack(ranges).ok_or(Error::Syntax)).transpose()?;
            match cx.args.len() > 4 {
                true => {
                    positions::write_with_losses(cx.host.shared, &registry, (sender, asked.as_ref()), cx.out)
                }
                false => positions::write(cx.host.shared, &registry, sender, cx.out),
            }
            Ok(HostOutcome::Done)
        }),
        ("region|beat", |cx| {
            let ((registry, sender), wants_time, wants_room) =
                (link_of(cx)?, cx.args.len() > 4, cx.args.len() > 6);
            let slots =
                cx.args.get(7).map(|ranges| positions::unpack(ranges).ok_or(Error::Syntax)).transpose()?;
            // A link with nothing to send would not notice, and the slot's new primary waits for its resync.
            if slots.as_ref().is_some_and(|slots| !directory::serves_all(cx.shared(), slots)) {
                return Err(Error::text("TRYAGAIN The slots of this node have changed"));
            }
            cx.out.array(
                2 + 3 * usize::from(wants_time) + 3 * usize::from(wants_room) + usize::from(slots.is_some()),
            );
            cx.out.int(status::beat(cx.host.shared, &registry, sender).to_bits().into());
            cx.out.bulk(cx.host.batch_state.settings.regions.homes.as_bytes());
            if wants_time {
                clock::write(cx.host.shared, cx.out);
            }
            if wants_room {
                caches::write(cx.host.shared, cx.out);
            }
            if let Some(slots) = slots {
                cx.out.bulk(&positions::pack(
                    cx.host.shared.regions.data.awaiting_resync(sender, &slots).iter(),
                ));
            }
            Ok(HostOutcome::Done)
        }),
        ("region|home", super::region_home::run::<E>),
        ("region|compress", compress::<E>),
        ("region|digest", digest::<E>),
        ("region|help", |cx| cx.help()),
    ]
}

/// `Err`: the node belongs to a region.
pub(super) fn refuse_in_region<E: Env>(cx: &HostCx<E>, error: Error) -> Result<(), Error> {
    if cx.shared().regions.data.is_on() { Err(error) } else { Ok(()) }
}

fn registry<E: Env>(cx: &HostCx<E>) -> Result<Arc<Registry>, Error> {
    cx.shared().regions.data.registry().ok_or(NO_REGION)
}

fn name_at<E: Env>(cx: &HostCx<E>, index: usize) -> Result<String, Error> {
    const BAD_NAME: Error =
        Error::text("ERR The name of a region has 1 to 32 letters, digits, '-', '_' or '.'");
    Some(cx.text(index)).filter(|name| is_region_name(name)).ok_or(BAD_NAME)
}

fn name<E: Env>(cx: &HostCx<E>) -> Result<String, Error> {
    name_at(cx, 2)
}

/// Has the control thread do `work`, and answers OK or its error.
fn later<E: Env, F>(cx: &mut HostCx<E>, work: impl FnOnce(Arc<Shared<E>>) -> F + Send + 'static) -> Outcome
where
    F: Future<Output = Result<(), String>> + 'static,
{
    later_with(cx, work, |_, out| out.ok())
}

fn later_with<E: Env, F>(
    cx: &mut HostCx<E>,
    work: impl FnOnce(Arc<Shared<E>>) -> F + Send + 'static,
    answer: fn(&Shared<E>, &mut Reply),
) -> Outcome
where
    F: Future<Output = Result<(), String>> + 'static,
{
    let (reply, shared) = (cx.pending_reply(), cx.shared().clone());
    cx.shared().regions.spawn(move || async move {
        match work(shared.clone()).await {
            Ok(()) => reply.answer(|out| answer(&shared, out)),
            Err(why) => reply.answer(|out| out.error(&why)),
        }
    });
    Ok(HostOutcome::Later)
}

fn join<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (name, host) = (name(cx)?, cx.text(3));
    let port =
        u16::try_from(cx.int(4)?).ok().filter(|port| *port > 0).ok_or(Error::text("ERR Invalid port"))?;
    if !is_host(&host) {
        return Err(Error::text("ERR Invalid host"));
    }
    let replaces = cx.args.len() == 6 && cx.is_word(5, "REPLACE");
    if cx.args.len() > 5 && !replaces {
        return Err(Error::Syntax);
    }
    later(cx, move |shared| membership::join_as(shared, name, directory::address(&host, port), replaces))
}

fn list<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let registry = registry(cx)?;
    let own = directory::completed(
        &directory::own_addresses(cx.shared()),
        &cx.host.client.own.ip().to_canonical().to_string(),
    );
    cx.out.array(registry.regions.len());
    for (number, member) in &registry.regions {
        let (state, addresses) = match () {
            () if *number == registry.me => ("myself", &own),
            () if registry.forgotten.contains(*number) => ("forgotten", &member.addresses),
            () => ("member", &member.addresses),
        };
        cx.out.fields(|f| {
            f.text("name", &member.name);
            f.int("number", number.number().into());
            f.text("address", addresses.first().map_or("", String::as_str));
            f.text("state", state);
        });
    }
    Ok(HostOutcome::Done)
}

fn show_status<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let shared = cx.host.shared;
    let status = status::of(shared).ok_or(NO_REGION)?;
    cx.out.fields(|f| {
        f.text("name", &status.name);
        f.text("state", status.state);
        status.numbers.into_iter().for_each(|(name, number)| f.int(name, number as i64));
        status::more_numbers(shared).into_iter().for_each(|(name, number)| f.int(name, number));
        let out = f.field("regions");
        out.array(status.others.len());
        for other in &status.others {
            out.fields(|f| {
                f.text("name", &other.name);
                f.text("address", &other.address);
                f.text("state", other.state);
                f.int("lag_ms", other.lag_ms as i64);
                other
                    .numbers
                    .into_iter()
                    .chain(status::more_numbers_of(shared, other))
                    .for_each(|(name, number)| f.int(name, number));
                f.int("feature_level", status::feature_level(shared, other).into());
                f.text("last_error", &other.last_error);
            });
        }
    });
    Ok(HostOutcome::Done)
}

fn wait<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (wanted, timeout_ms) = (cx.int(2)?.max(0) as usize, cx.int(3)?);
    let timeout = Duration::from_millis(timeout_ms.try_into().map_err(|_| Error::TimeoutNegative)?);
    let (registry, is_part) = (registry(cx)?, cx.session.face == Face::Hop);
    let is_routed = cx.session.has_router && !cx.session.is_from_region;
    if cx.host.batch_state.status.is_replica && !is_part && !(is_routed && cx.shared().settings().is_cluster)
    {
        return Err(Error::text("ERR REGION WAIT cannot be used with replica instances."));
    }
    let (reply, shared) = (cx.pending_reply(), cx.shared().clone());
    let mut homes = RegionSet::from_bits(cx.host.client.homes.load(Ordering::Relaxed));
    // Other nodes send the commands of a router's client home.
    if is_routed {
        let names = cx.host.batch_state.settings.regions.homes.split_whitespace().skip(1).step_by(2);
        homes = homes.union(names.filter_map(|name| registry.find(name)).collect());
    }
    let wait = Wait {
        client: cx.session.id,
        user: cx.session.user().map_or(&b"default"[..], |user| &user.name).to_vec(),
        since: shared.env.now().mono,
        wanted,
        timeout: (timeout_ms > 0).then_some(timeout),
        is_of_all_shards: is_routed || cx.session.is_from_region,
        homes: homes.iter().filter(|home| registry.members().others.contains(*home)).collect(),
    };
    let slots = directory::own_slots(&shared);
    cx.shared().regions.spawn(move || async move {
        if is_part {
            return reply.answer(wait.part(&shared, slots).await);
        }
        match wait.count(&shared).await {
            Ok(count) => reply.answer(|out| out.int(count as i64)),
            Err(why) => reply.answer(|out| out.error(&why)),
        }
    });
    Ok(HostOutcome::Later)
}

fn conflicts<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let count = match cx.args.len() {
        2 => usize::MAX,
        3 => cx.int(2)?.try_into().map_err(|_| Error::text("ERR value is out of range, must be positive"))?,
        _ => return Err(cx.unknown_form()),
    };
    let (registry, last) = (registry(cx)?, cx.shared().regions.data.last_conflicts(count));
    // As in HOTKEYS, keys are for those who may read all of them.
    let shows_keys = cx.session.may_read_any_key(cx.spec, cx.args);
    let shown = |name: &[u8]| if shows_keys { name.to_vec() } else { b"(hidden)".to_vec() };
    cx.out.array(last.len());
    for noted in &last {
        let conflict = &noted.conflict;
        cx.out.fields(|f| {
            f.int("time_ms", noted.at.0);
            f.text("key", shown(&conflict.key));
            f.text_or_null("item", conflict.name.as_deref().map(shown));
            f.text("winner", registry.name(conflict.winner.region()));
            f.text("loser", registry.name(conflict.loser.region()));
        });
    }
    Ok(HostOutcome::Done)
}

fn slot_at<E: Env>(cx: &HostCx<E>, index: usize) -> Result<Slot, Error> {
    u16::try_from(cx.int(index)?)
        .ok()
        .and_then(Slot::new)
        .ok_or(Error::text("ERR Invalid or out of range slot"))
}

fn unsettled<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let slot = slot_at(cx, 2)?;
    registry(cx)?;
    if !cx.session.may_read_any_key(cx.spec, cx.args) {
        return Err(Error::text("NOPERM This command names keys, and needs the right to read all of them"));
    }
    let keys = cx.shared().regions.data.unsettled_keys(slot);
    cx.out.array(keys.len());
    keys.iter().for_each(|key| cx.out.bulk(key));
    Ok(HostOutcome::Done)
}

fn digest<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    registry(cx)?;
    if cx.int(2)? != i64::from(storage::digest::VERSION) {
        return Err(Error::text("ERR The release of this node has other digests"));
    }
    let slots = SlotRange::new(slot_at(cx, 3)?, slot_at(cx, 4)?).ok_or(Error::Syntax)?;
    let skipped = Skipped::from_bytes(cx.args[5]).ok_or(Error::Syntax)?;
    if !cx.session.may_read_any_key(cx.spec, cx.args) {
        return Err(Error::text("NOPERM This command needs the right to read all keys"));
    }
    digest::later(cx, move |shared, out| {
        SlotDigests::answer(shared, slots, skipped)?.write(out);
        Ok(())
    })
}

/// The registry, for a command of another region that speaks this version.
fn registry_for_peer<E: Env>(cx: &HostCx<E>) -> Result<Arc<Registry>, Error> {
    match cx.int(2)? == i64::from(WIRE_VERSION) {
        true => registry(cx),
        false => Err(Error::err(&format!("This node speaks version {WIRE_VERSION} with other regions"))),
    }
}

fn peer_host<E: Env>(cx: &HostCx<E>) -> String {
    cx.host.client.peer.ip().to_canonical().to_string()
}

fn answer_hello<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let known = registry_for_peer(cx)?;
    if known.phase == Phase::Joining {
        return Err(Error::Text(hello::JOINING.into()));
    }
    let other = hello::heard(cx.args[3], &peer_host(cx)).ok_or(Error::Syntax)?;
    let mut wiser = Registry::clone(&known);
    hello::learn(&mut wiser, &other).map_err(|why| Error::Text(why.into()))?;
    let told = cx.text(3);
    if hello::is_too_old(&known, &told) {
        return Err(Error::err(upgrade::TOO_OLD));
    }
    cx.session.is_region_link = true;
    let (client, region, process) = (cx.session.id, other.me, Process::of(&told));
    let is_checked = speakers::enter(cx.shared(), client, region, process);
    if is_checked && wiser == *known {
        upgrade::note(cx.shared(), region, &told);
        hello::greet(cx.host.shared, cx.out);
        return Ok(HostOutcome::Done);
    }
    let learn = move |shared: Arc<Shared<E>>| async move {
        if !is_checked {
            speakers::check(&shared, client, region, process).await?;
        }
        upgrade::note(&shared, region, &told);
        registry::change(&shared, |own| hello::learn(own, &other)).await
    };
    later_with(cx, learn, hello::greet)
}

fn admit<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    registry_for_peer(cx)?;
    if cx.args.len() < 6 {
        let node = cx.args.get(3).and_then(|id| NodeId::from_hex(id));
        let lines = speakers::about_itself(cx.shared(), node) + &room::line(cx.shared());
        hello::greet_with(cx.host.shared, &lines, cx.out);
        return Ok(HostOutcome::Done);
    }
    let id = u64::from_str_radix(&cx.text(3), 16).map_err(|_| Error::Syntax)?;
    let addresses = Vec::from_iter((5..cx.args.len()).map(|index| cx.text(index)));
    let member =
        Member { id, name: name_at(cx, 4)?, addresses: directory::completed(&addresses, &peer_host(cx)) };
    later_with(
        cx,
        |shared| async move { registry::change(&shared, |own| membership::admit(own, member)).await },
        hello::greet,
    )
}

fn compress<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    registry(cx)?;
    if !cx.args[2].eq_ignore_ascii_case(b"zstd") {
        return Err(Error::Syntax);
    }
    let decompressor = Decompressor::new().map_err(|error| Error::err(&error.to_string()))?;
    match cx.connection().decompressor.set(Box::new(decompressor.into())) {
        Ok(()) => cx.ok(),
        Err(_) => Err(Error::text("ERR This connection is compressed already")),
    }
}

/// The registry, and the region of the link that a command has come by.
fn link_of<E: Env>(cx: &HostCx<E>) -> Result<(Arc<Registry>, Region), Error> {
    let registry = registry(cx)?;
    let sender = u8::try_from(cx.int(3)?).ok().and_then(Region::new).ok_or(Error::NotInteger)?;
    match () {
        () if cx.args[2] != registry.own().id.to_be_bytes() => {
            Err(Error::text("ERR This node belongs to another region"))
        }
        () if !registry.exchanges() || registry.forgotten.contains(sender) => {
            Err(Error::text("ERR This region takes nothing from the sender"))
        }
        () if !is_serving(cx.shared()) => Err(Error::text("TRYAGAIN This node is not a primary that serves")),
        () => {
            // A link of an older release says nothing of itself.
            let number =
                |index: usize| cx.args.get(index).and_then(|_| u64::try_from(cx.int(index).ok()?).ok());
            let slots = number(4).map_or(Slot::COUNT, |slots| slots.min(Slot::COUNT as u64) as usize);
            speakers::note_beat(
                cx.shared(),
                cx.session.id,
                Beat { at: cx.shared().env.now().mono, slots, lag_ms: number(5).unwrap_or(0) },
            );
            Ok((registry, sender))
        }
    }
}
