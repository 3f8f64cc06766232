//! The administrator of the cluster: forms it, does what operators do, looks whether it is whole, and judges the end.

use super::client::{Answer, Client, PORT};
use super::everything::Staff;
use super::plan::Fault;
use super::run::{NODE_TIMEOUT_MS, Stage};
use proto::resp::Value;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

/// Forms the cluster, carries out orders, watches until all is whole, and judges the end.
pub(super) async fn administer(
    ips: Vec<IpAddr>,
    shards: usize,
    stage: Rc<Stage>,
    mut staff: Option<Staff<'_>>,
) {
    let mut client = Client::new(ips.clone());
    form(&mut client, &ips, shards).await;
    if let Some(staff) = &mut staff {
        while !is_whole(&mut client, &ips, shards, &stage).await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        staff.prepare().await.unwrap_or_else(|why| stage.fail(why));
    }
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        if is_whole(&mut client, &ips, shards, &stage).await {
            stage.is_formed.set(true);
        }
        let order = stage.orders.borrow().first().copied();
        if let Some(order) = order {
            match (order, &mut staff) {
                (Fault::Operate(operation), Some(staff)) => {
                    staff.carry_out(operation, &stage).await.unwrap_or_else(|why| stage.fail(why));
                }
                _ => carry_out(&mut client, &ips, shards, &stage, order).await,
            }
            stage.orders.borrow_mut().clear();
        }
        if stage.is_over.get() && stage.is_formed.get() {
            judge(&mut client, &stage).await;
            super::searches::judge_all(&mut client, &ips, &stage).await;
            super::feed::judge_all(&mut client, &stage).await;
            super::chains::judge_all(&ips, &stage).await;
            if stage.has_flash {
                count_cold(&mut client, &ips, &stage).await;
            }
            stage.is_judged.set(true);
            return;
        }
    }
}

async fn insist(client: &mut Client, node: IpAddr, words: &[&str]) {
    for _ in 0..400 {
        match client.ask(node, words).await {
            Answer::Reply(value) if !value.is_error() => return,
            _ => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

pub(super) async fn form(client: &mut Client, ips: &[IpAddr], shards: usize) {
    // The one that is left over holds nothing.
    let bound = |i: usize| i * proto::Slot::COUNT / shards;
    for (i, ip) in ips.iter().enumerate().take(shards) {
        let (first, last) = (bound(i).to_string(), (bound(i + 1) - 1).to_string());
        insist(client, *ip, &["CLUSTER", "ADDSLOTSRANGE", &first, &last]).await;
    }
    let (first, port) = (ips[0].to_string(), PORT.to_string());
    for ip in &ips[1..] {
        insist(client, *ip, &["CLUSTER", "MEET", &first, &port]).await;
    }
    for (i, ip) in ips.iter().enumerate().take(shards * 2).skip(shards) {
        for _ in 0..400 {
            let Answer::Reply(id) = client.ask(ips[i % shards], &["CLUSTER", "MYID"]).await else { continue };
            let id = id.as_text().unwrap_or_default().to_string();
            if matches!(client.ask(*ip, &["CLUSTER", "REPLICATE", &id]).await, Answer::Reply(v) if !v.is_error())
            {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Whether every node serves and follows, and a failover would succeed. Notes who is primary where.
pub(super) async fn is_whole(client: &mut Client, ips: &[IpAddr], shards: usize, stage: &Stage) -> bool {
    let mut primaries: Vec<(u64, usize)> = Vec::new();
    let mut replicas = 0;
    for (i, ip) in ips.iter().enumerate() {
        let Answer::Reply(info) = client.ask(*ip, &["CLUSTER", "INFO"]).await else { return false };
        let info = info.as_text().unwrap_or_default().to_string();
        let known = format!("cluster_known_nodes:{}", ips.len());
        if !info.contains("cluster_state:ok") || !info.contains(&known) || !info.contains("can_fail_over:yes")
        {
            return false;
        }
        let Answer::Reply(role) = client.ask(*ip, &["INFO", "replication"]).await else { return false };
        let role = role.as_text().unwrap_or_default().to_string();
        if role.contains("role:master") {
            let Answer::Reply(nodes) = client.ask(*ip, &["CLUSTER", "NODES"]).await else { return false };
            let nodes = nodes.as_text().unwrap_or_default().to_string();
            let mine = nodes.lines().find(|l| l.contains("myself")).unwrap_or_default();
            let Some(ranges) = mine.split(' ').nth(8) else { continue };
            if !has_whole_replicas(&role) {
                return false;
            }
            let last = ranges.split('-').next_back().and_then(|n| n.parse().ok());
            primaries.push((last.unwrap_or(0), i));
        } else if role.contains("master_link_status:up") {
            replicas += 1;
        } else {
            return false;
        }
    }
    if primaries.len() + replicas + usize::from(stage.has_spare.get()) != ips.len() {
        return false;
    }
    primaries.sort_unstable();
    if primaries.len() != shards {
        return false;
    }
    let primaries: Vec<usize> = primaries.into_iter().map(|(_, i)| i).collect();
    if *stage.primaries.borrow() != primaries {
        stage.note(&format!("primaries are {primaries:?}"));
    }
    *stage.primaries.borrow_mut() = primaries;
    true
}

/// What INFO says of a primary: it has replicas, all follow, and the in-sync set, if there is one, has them all.
fn has_whole_replicas(role: &str) -> bool {
    let count = field(role, "connected_slaves").unwrap_or(0);
    let online = role.matches("state=online").count() as u64;
    count > 0 && online == count && field(role, "in_sync_copies").is_none_or(|copies| copies == count + 1)
}

/// A number in INFO.
fn field(info: &str, name: &str) -> Option<u64> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
}

/// Notes how much the nodes have used their cold tiers.
async fn count_cold(client: &mut Client, ips: &[IpAddr], stage: &Stage) {
    for ip in ips {
        let replies = client.pipeline(*ip, &[&["DBSIZE"], &["INFO", "cold"]]).await;
        let Some([Value::Int(keys), info]) = replies.as_deref() else { continue };
        let field = |name| field(info.as_text().unwrap_or_default(), name).unwrap_or(0);
        let coverage = &mut *stage.coverage.borrow_mut();
        coverage.keys += *keys as u64;
        coverage.cold_keys += field("cold_keys");
        coverage.cold_hits += field("cold_hits");
        coverage.cold_moved_bytes += field("cold_moved_bytes");
    }
}

async fn carry_out(client: &mut Client, ips: &[IpAddr], shards: usize, stage: &Stage, order: Fault) {
    let primaries = stage.primaries.borrow().clone();
    match order {
        Fault::HandOver { shard } => {
            let Some(primary) = primaries.get(shard) else { return };
            let replica = (0..ips.len()).find(|i| i % shards == primary % shards && i != primary);
            if let Some(replica) = replica {
                // A refusal is an answer as well: the shard stays as it is.
                client.ask(ips[replica], &["CLUSTER", "FAILOVER"]).await;
            }
        }
        Fault::MoveSlots { from } => {
            let Some(source) = primaries.get(from) else { return };
            super::searches::call_crowd(stage).await;
            let target = primaries[(from + 1) % primaries.len()];
            let Answer::Reply(nodes) = client.ask(ips[*source], &["CLUSTER", "NODES"]).await else { return };
            let nodes = nodes.as_text().unwrap_or_default().to_string();
            let mine = nodes.lines().find(|l| l.contains("myself")).unwrap_or_default();
            let Some(range) = mine.split(' ').nth(8) else { return };
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (Ok(first), Ok(last)) = (first.parse::<u64>(), last.parse::<u64>()) else { return };
            let last = first + (last - first) / 3;
            let Answer::Reply(id) = client.ask(ips[target], &["CLUSTER", "MYID"]).await else { return };
            let id = id.as_text().unwrap_or_default().to_string();
            let (first, last) = (first.to_string(), last.to_string());
            let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &first, &last, "NODE", &id];
            client.ask(ips[*source], &words).await;
            for _ in 0..400 {
                let Answer::Reply(moves) = client.ask(ips[*source], &["CLUSTER", "GETSLOTMIGRATIONS"]).await
                else {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                };
                let text = format!("{moves:?}");
                if !["connecting", "snapshotting", "replicating", "paused", "granted"]
                    .iter()
                    .any(|s| text.contains(s))
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            stage.fail("a slot migration did not end".into());
        }
        Fault::Retime { shard, ms } => {
            let only = primaries.get(shard).filter(|_| ms != NODE_TIMEOUT_MS);
            let ms = ms.to_string();
            for (_, ip) in ips.iter().enumerate().filter(|(i, _)| only.is_none_or(|only| only == i)) {
                insist(client, *ip, &["CONFIG", "SET", "cluster-node-timeout", &ms]).await;
            }
        }
        Fault::Enlist { shard, .. } => {
            let (Some(primary), Some(spare)) = (primaries.get(shard), ips.last()) else { return };
            let Answer::Reply(nodes) = client.ask(*spare, &["CLUSTER", "NODES"]).await else { return };
            let nodes = nodes.as_text().unwrap_or_default().to_string();
            let address = format!(" {}:{PORT}@", ips[*primary]);
            let Some(line) = nodes.lines().find(|l| l.contains(&address)) else { return };
            let id = line.split(' ').next().unwrap_or_default();
            if let Answer::Reply(value) = client.ask(*spare, &["CLUSTER", "REPLICATE", id]).await {
                stage.note(&format!("REPLICATE: {value:?}"));
                stage.has_spare.set(stage.has_spare.get() && value.is_error());
            }
        }
        _ => {}
    }
}

/// Reads every key that was written and compares it with what was promised.
async fn judge(client: &mut Client, stage: &Stage) {
    let keys = stage.oracle.borrow().keys();
    for (i, key) in keys.iter().enumerate() {
        // A client's last pipeline may still be under way.
        let (mut value, before) = (None, stage.oracle.borrow().clone());
        for attempt in 0..100 {
            let (answer, _) = client.keyed(key, &["GET", key], (i + attempt) as u64).await;
            match answer {
                Answer::Reply(v) if !v.is_error() => {
                    value = Some(v.as_text().and_then(|t| t.parse().ok()));
                    break;
                }
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        match value {
            None => stage.fail(format!("{key} cannot be read")),
            Some(value) => {
                stage.note(&format!("{key} is {value:?}"));
                if let Err(broken) = stage.oracle.borrow().judge_since(&before, key, value) {
                    stage.fail(broken);
                }
            }
        }
    }
}
