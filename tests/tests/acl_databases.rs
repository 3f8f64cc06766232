//! Users that are limited to some databases, in transactions and scripts too.

use tests::Server;

#[test]
fn a_user_stays_in_its_databases() {
    let server = Server::start(&["--save", ""]);
    let (mut admin, mut client) = (server.client(), server.client());
    admin.ok("SET secret 1");
    admin.ok("ACL SETUSER app on nopass ~* +@all db=1,2");
    client.ok("AUTH app any");
    for line in ["GET secret", "SELECT 0", "MOVE secret 1", "FLUSHALL"] {
        assert!(client.run(line).contains("NOPERM No permissions to access database"), "{line}");
    }
    for line in ["MULTI", "SELECT 1", "SET k v", "DISCARD"] {
        client.ok(line);
    }
    assert!(client.run("GET secret").contains("NOPERM"));
    for line in ["MULTI", "SELECT 1", "SET k v", "EXEC"] {
        client.ok(line);
    }
    assert_eq!(client.run("GET k"), "v");
    assert!(client.run("EVAL return(redis.call('SELECT',0)) 0").contains("ACL failure in script"));
    assert!(admin.run("ACL LOG 1").contains("database"));
    assert_eq!(
        (admin.info("acl_access_denied_db"), admin.info("acl_access_denied_cmd")),
        ("6".into(), "0".into())
    );
    assert_eq!(admin.run("ACL DRYRUN app SELECT 3"), "User app has no permissions to access database 3");
    assert!(admin.run("ACL GETUSER app").contains("db=1,2"));
}
