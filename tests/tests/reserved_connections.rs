//! Operators get in when applications have taken all their connections.

use tests::Server;

#[test]
fn only_clients_of_the_priority_subnets_get_the_reserved_connections() {
    let server = Server::start(&["--save", ""]);
    let mut first = server.client();
    tests::wait_for("one client", || (first.info("connected_clients") == "1").then_some(()));
    first.ok("CONFIG SET maxclients 2 maxclients-reserved 1 priority-subnets 192.0.2.0/24");
    let is_refused = |client: &mut tests::Client| client.receive_text().contains("max number of clients");
    assert!(is_refused(&mut server.client()));

    first.ok("CONFIG SET priority-subnets 192.0.2.0/24,127.0.0.0/8");
    let mut operator = server.client();
    assert_eq!(operator.info("connected_priority_clients"), "1");
    assert!(is_refused(&mut server.client()));
    assert_eq!([first.info("rejected_priority_connections"), first.info("rejected_connections")], ["1", "2"]);
    assert!(first.run("CONFIG SET priority-subnets 10.0.0.0/99").contains("Invalid IP address"));
}
