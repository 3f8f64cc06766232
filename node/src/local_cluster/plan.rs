//! What the command line says, and the ports that follow from it.

use std::path::PathBuf;
use std::time::Duration;

const NODES_MAX: usize = 50;
/// The names of the regions, in the order of the command line.
pub const REGIONS: [&str; 4] = ["eu", "us", "asia", "africa"];
/// Choice: far more than any way around the earth, and links still come up within their deadlines.
const LAG_MAX_MS: u64 = 1000;
const FIRST_PORT: u16 = 7000;
/// From a node's port to that of its bus, as in Redis.
const BUS_PORT: u16 = 10_000;
/// From a node's port to that for HTTP, where the option does not say it. Choice: the bus is half as far.
const HTTP_PORT: u16 = 20_000;
/// Directives of further ports, each with its distance from a node's port where no option says otherwise.
pub const OTHER_PORTS: [(&str, u16); 2] = [("--router-port", 1000), ("--sentinel-port", 2000)];

/// What the command line says.
pub struct Plan {
    /// The number of nodes of each cluster. Several clusters are regions.
    pub sizes: Vec<usize>,
    /// Of the links between regions, one way.
    pub lag: Duration,
    first_port: Option<u16>,
    /// 0: none.
    first_http_port: Option<u16>,
    first_other_ports: [Option<u16>; 2],
    /// `None`: a temporary one, removed at the end.
    pub dir: Option<PathBuf>,
    /// For every node.
    pub options: Vec<String>,
}

impl Plan {
    /// `args`: what follows `--local-cluster`.
    pub fn of(args: &[String]) -> Result<Plan, String> {
        let mut args = args.iter();
        let mut plan = Plan {
            sizes: sizes(args.next().map_or("", String::as_str))?,
            lag: Duration::ZERO,
            first_port: None,
            first_http_port: None,
            first_other_ports: [None; 2],
            dir: None,
            options: Vec::new(),
        };
        while let Some(arg) = args.next() {
            match arg.to_ascii_lowercase().as_str() {
                "--port" => {
                    let port = args.next().and_then(|port| port.parse().ok()).filter(|port| *port > 0);
                    plan.first_port = Some(port.ok_or("--port needs the port of the first node")?);
                }
                "--http-port" => {
                    let port = args.next().and_then(|port| port.parse().ok());
                    plan.first_http_port =
                        Some(port.ok_or("--http-port needs the HTTP port of the first node")?);
                }
                "--dir" => plan.dir = Some(args.next().ok_or("--dir needs a directory")?.into()),
                "--local-region-lag" if plan.has_regions() => {
                    let ms = args.next().and_then(|ms| ms.parse().ok()).filter(|ms| *ms <= LAG_MAX_MS);
                    let ms = ms.ok_or(format!("--local-region-lag takes 0 to {LAG_MAX_MS} milliseconds"))?;
                    plan.lag = Duration::from_millis(ms);
                }
                "--local-region-lag" => {
                    return Err("--local-region-lag needs regions, as in --local-cluster 3+3".into());
                }
                "--requirepass" => {
                    let password = args.next().ok_or("--requirepass needs a password")?;
                    // Replicas log in at their primaries.
                    let words = [arg.as_str(), password, "--masterauth", password];
                    plan.options.extend(words.map(String::from));
                    if plan.has_regions() {
                        plan.options.extend(["--region-password", password].map(String::from));
                    }
                }
                name => match OTHER_PORTS.iter().position(|(known, _)| *known == name) {
                    Some(which) => {
                        let port = args.next().and_then(|port| port.parse().ok());
                        plan.first_other_ports[which] =
                            Some(port.ok_or(format!("{name} needs that port of the first node"))?);
                    }
                    None => plan.options.push(arg.clone()),
                },
            }
        }
        Ok(plan)
    }
    pub fn has_regions(&self) -> bool {
        self.sizes.len() > 1
    }
    /// What there is for each node, cluster by cluster.
    pub fn by_cluster<'a, T>(&self, mut all: &'a [T]) -> Vec<&'a [T]> {
        self.sizes.iter().map(|size| all.split_off(..*size).expect("there is one for each node")).collect()
    }
    /// The HTTP port of the node with this number and port; 0: none.
    pub fn http_port(&self, number: usize, port: u16) -> u16 {
        match self.first_http_port {
            Some(0) => 0,
            Some(first) => first.saturating_add(number as u16),
            // Downwards where there are none above.
            None => port.checked_add(HTTP_PORT).unwrap_or_else(|| port - HTTP_PORT),
        }
    }
    /// As [`Plan::http_port`], those of [`OTHER_PORTS`]. With `--port` there are only those that are named.
    pub fn other_ports(&self, number: usize, port: u16) -> [u16; 2] {
        [0, 1].map(|which| match (self.first_other_ports[which], self.first_port) {
            (Some(0), _) | (None, Some(_)) => 0,
            (Some(first), _) => first.saturating_add(number as u16),
            // Another program that has this port keeps it, and the node goes without.
            (None, None) => Some(port + OTHER_PORTS[which].1).filter(is_free).unwrap_or(0),
        })
    }
    pub fn password(&self) -> Option<&str> {
        let at = self.options.iter().position(|word| word.eq_ignore_ascii_case("--requirepass"))?;
        self.options.get(at + 1).map(String::as_str)
    }
}

/// Reads `3` or `3+3`.
fn sizes(text: &str) -> Result<Vec<usize>, String> {
    let sizes: Option<Vec<usize>> = text.split('+').map(|size| size.parse().ok()).collect();
    let sizes = sizes.ok_or("--local-cluster needs the number of nodes, or that of each region as in 3+3")?;
    if sizes.len() > REGIONS.len() {
        return Err(format!("--local-cluster takes up to {} regions", REGIONS.len()));
    }
    if sizes.iter().any(|size| !(1..=NODES_MAX).contains(size)) || sizes.iter().sum::<usize>() > NODES_MAX {
        return Err(format!("--local-cluster takes 1 to {NODES_MAX} nodes"));
    }
    Ok(sizes)
}

/// The kernel gives any port for 0.
fn is_free(port: &u16) -> bool {
    std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok()
}

/// Ports whose ports for the bus and HTTP are free as well, counted from 7000, or exactly those from `--port` on.
pub fn free_ports(plan: &Plan) -> Result<Vec<u16>, String> {
    let count = plan.sizes.iter().sum();
    let mut named =
        (0..count).flat_map(|number| plan.other_ports(number, 0).into_iter().zip(plan.first_other_ports));
    if let Some((port, _)) = named.find(|(port, first)| first.is_some() && !is_free(port)) {
        return Err(format!("port {port} is in use"));
    }
    let all = |number: usize, port: u16| [port, port + BUS_PORT, plan.http_port(number, port)];
    if let Some(first) = plan.first_port {
        let ports: Vec<u16> = (first..=u16::MAX - BUS_PORT).take(count).collect();
        if ports.len() < count {
            return Err(format!(
                "--port {first} leaves no room for the ports of {count} nodes and of their cluster bus"
            ));
        }
        let used = ports.iter().enumerate().flat_map(|(number, port)| all(number, *port));
        return match used.into_iter().find(|port| !is_free(port)) {
            Some(port) => Err(format!("port {port} is in use")),
            None => Ok(ports),
        };
    }
    let mut ports = Vec::new();
    for port in FIRST_PORT..20_000 {
        if ports.len() < count && all(ports.len(), port).iter().all(is_free) {
            ports.push(port);
        }
    }
    if ports.len() == count { Ok(ports) } else { Err("no free ports between 7000 and 20000".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn each_part_is_a_region() {
        let plan = |line: &str| Plan::of(&line.split(' ').map(String::from).collect::<Vec<_>>());
        let regions = plan("2+1 --local-region-lag 80 --requirepass x").unwrap();
        assert_eq!(regions.by_cluster(&[7, 8, 9]), [&[7, 8][..], &[9]]);
        assert_eq!(regions.lag, Duration::from_millis(80));
        assert_eq!(regions.options, ["--requirepass", "x", "--masterauth", "x", "--region-password", "x"]);
        for line in [
            "",
            "3+",
            "+3",
            "3+0",
            "30+30",
            "1+1+1+1+1",
            "3 --local-region-lag 5",
            "1+1 --local-region-lag x",
        ] {
            assert!(plan(line).is_err(), "{line}");
        }
    }

    #[test]
    fn options_of_one_node_are_taken_for_all() {
        let words = ["3", "--port", "8000", "--dir", "data", "--requirepass", "secret", "--hz", "20"];
        let plan = Plan::of(&words.map(String::from)).expect("all is there");
        assert_eq!((plan.first_port, plan.dir.as_deref()), (Some(8000), Some(Path::new("data"))));
        assert_eq!(plan.options, ["--requirepass", "secret", "--masterauth", "secret", "--hz", "20"]);
        assert_eq!(plan.password(), Some("secret"));
        assert!(Plan::of(&["3".into(), "--port".into(), "none".into()]).is_err());
        let plan = |words: &[&str]| {
            Plan::of(&["3"].iter().chain(words).map(|w| w.to_string()).collect::<Vec<_>>()).unwrap()
        };
        assert!(free_ports(&plan(&["--port", "55534"])).is_err());
        assert_eq!(plan(&[]).http_port(2, 7002), 27_002);
        assert_eq!(plan(&[]).http_port(0, 50_000), 30_000);
        assert_eq!(plan(&["--http-port", "9121"]).http_port(2, 7002), 9123);
        assert_eq!(plan(&["--port", "8000", "--Router-Port", "7100"]).other_ports(2, 8002), [7102, 0]);
        assert_eq!(plan(&["--http-port", "0"]).http_port(2, 7002), 0);
    }
}
