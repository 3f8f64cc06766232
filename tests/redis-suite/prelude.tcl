# Runs the suite. Its files stay as they are: this one takes the place of tests/test_helper.tcl on the command line, and wraps
# procs once they are there.
#
# - With --durable an error between tests is reported, and then the suite stumbles over the server that it has taken off
#   its list already, and ends. Here the rest of the unit is run.
# - With SUITE_RESP3 in the environment each client asks for RESP3, and the suite expects it as with its --force-resp3.
# - With SUITE_COLD, the path of cold.tcl, all values are on flash before each command.
# - With SUITE_PLAIN each server is a node of a cluster, and takes all slots before the suite uses it.
# - Lists and sets have no encoding `listpack` here. Many tests check the encoding in passing, and then what commands do.
# - Nodes have no internal secret for the suite to wait for.
# - The replication stream has SELECT before MULTI, as that of Redis 7.0.

if {[info exists ::env(SUITE_COLD)]} {source $::env(SUITE_COLD)}

rename source suite_source
proc source {args} {
    set path [lindex $args end]
    if {[string match tests/unit/* $path] && [info commands suite_assert_stream] eq {}} suite_streams
    uplevel 1 [list suite_source {*}$args]
    if {[string match */support/cluster_util.tcl $path]} {
        proc ::cluster_config_consistent {} [string map {{debug internal_secret} ping} [info body ::cluster_config_consistent]]
    }
    if {[string match */support/util.tcl $path] && [info exists ::env(SUITE_PLAIN)]} {
        # A test that would have stopped a replica is skipped. The code behind it must not wait for that.
        proc ::resume_process {pid} {exec kill -SIGCONT $pid}
    }
    if {[string match */support/test.tcl $path] && [info commands suite_assert_encoding] eq {}} suite_encodings
    if {[string match */support/server.tcl $path] && [info commands suite_kill_server] eq {}} {
        if {[info exists ::env(SUITE_COLD)]} suite_cold_servers
        if {[info exists ::env(SUITE_PLAIN)]} suite_one_shard
        # Hundreds of servers start, each in a few milliseconds.
        proc ::wait_server_started {config_file stdout pid} [string map {{checkperiod 100} {checkperiod 20}} [info body ::wait_server_started]]
        rename ::create_server_config_file ::suite_create_config
        proc ::create_server_config_file {file config lines} {
            # A primary needs a lease, and on a busy machine a node timeout of 1 ms grants none.
            if {[dict exists $config cluster-node-timeout] && [dict get $config cluster-node-timeout] == 1} {
                dict set config cluster-node-timeout 1000
            }
            # Only special builds of Redis have it.
            suite_create_config $file [dict remove $config client-default-resp] $lines
        }
        rename ::kill_server ::suite_kill_server
        proc ::kill_server {config} {
            if {[dict exists $config pid]} {suite_kill_server $config}
        }
        rename ::clean_persistence ::suite_clean_persistence
        proc ::clean_persistence {config} {
            if {[dict exists $config config]} {suite_clean_persistence $config}
        }
    }
    if {[string match */support/redis.tcl $path] && [info exists ::env(SUITE_COLD)]
            && [info commands ::redis::suite_dispatch] eq {}} suite_cold_clients
    if {[string match */support/redis.tcl $path] && [info exists ::env(SUITE_RESP3)]
            && [info commands suite_redis] eq {}} {
        rename ::redis ::suite_redis
        proc ::redis {args} {
            set client [suite_redis {*}$args]
            lassign $args host port is_deferred is_tls tls_options is_raw
            if {$is_raw ne {1} && ![catch {$client hello 3}] && $is_deferred eq {1}} {
                catch {$client read}
            }
            set ::redis::testing_resp3($::redis::id) 0
            return $client
        }
    }
}

proc suite_encodings {} {
    rename ::assert_encoding ::suite_assert_encoding
    proc ::assert_encoding {encoding key} {
        if {$encoding eq {listpack}} {
            switch [r type $key] list {set encoding quicklist} set {set encoding hashtable}
        }
        suite_assert_encoding $encoding $key
    }
}

proc suite_streams {} {
    rename ::assert_replication_stream ::suite_assert_stream
    proc ::assert_replication_stream {stream patterns} {
        lassign $patterns first second
        if {$first eq {multi} && [string match {select *} $second]} {set patterns [lreplace $patterns 0 1 $second $first]}
        suite_assert_stream $stream $patterns
    }
}

proc suite_one_shard {} {
    rename ::server_is_up ::suite_server_is_up
    proc ::server_is_up {host port tries} {
        if {![suite_server_is_up $host $port $tries]} {return 0}
        set client [redis $host $port]
        # The password of the tests that start a server with one.
        catch {$client auth foobar}
        # A server that has restarted has the slots already.
        catch {$client cluster addslotsrange 0 16383}
        while {![string match *cluster_state:ok* [$client cluster info]]} {after 10}
        $client close
        return 1
    }
}

# Evaluated and not sourced, so that the clients that it starts begin here too.
set suite [open tests/test_helper.tcl]
set text [read $suite]
close $suite
eval $text
