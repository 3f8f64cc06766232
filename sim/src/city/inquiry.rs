//! An operator who keeps asking each node CLUSTER EXPLAIN while faults last.

use super::client::{Answer, Client};
use super::run::Stage;
use proto::resp::Value;
use std::net::IpAddr;
use std::time::Duration;

const BETWEEN_QUESTIONS: Duration = Duration::from_millis(250);

/// One answer to CLUSTER EXPLAIN.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The number of the fault in the plan, and for how long it had lasted when the question was sent.
    pub fault: usize,
    pub after_ms: u64,
    /// The host that has answered.
    pub node: usize,
    /// Of its findings.
    pub codes: Vec<String>,
}

pub(super) async fn ask_while_faults_last(node: usize, ip: IpAddr, stage: &Stage) {
    let mut client = Client::new(vec![ip]);
    while !stage.is_over.get() {
        tokio::time::sleep(BETWEEN_QUESTIONS).await;
        let Some((fault, began)) = stage.fault.get() else { continue };
        let after_ms = turmoil::sim_elapsed().unwrap_or_default().saturating_sub(began).as_millis() as u64;
        if let Answer::Reply(Value::Array(findings)) = client.ask(ip, &["CLUSTER", "EXPLAIN"]).await
            && stage.fault.get() == Some((fault, began))
        {
            let codes = findings.iter().filter_map(code_of).collect();
            stage.explanations.borrow_mut().push(Explanation { fault, after_ms, node, codes });
        }
    }
}

fn code_of(finding: &Value) -> Option<String> {
    let field = finding.as_list()?.chunks(2).find(|field| field[0].as_text() == Some("code"))?;
    field.get(1)?.as_text().map(String::from)
}
