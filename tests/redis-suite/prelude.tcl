# Runs the suite. Its files stay as they are: this one takes the place of tests/test_helper.tcl on the command line, and wraps
# procs once they are there.
#
# - With --durable an error between tests is reported, and then the suite stumbles over the server that it has taken off
#   its list already, and ends. Here the rest of the unit is run.
# - With SUITE_RESP3 in the environment each client asks for RESP3.
# - With SUITE_COLD, the path of cold.tcl, all values are on flash before each command.
# - With SUITE_PLAIN each server is a node of a cluster, and takes all slots before the suite uses it.
# - What ACL says of rights has other words since Redis 7.2. Clients hear those of 7.0.

if {[info exists ::env(SUITE_COLD)]} {source $::env(SUITE_COLD)}

rename source suite_source
proc source {path} {
    uplevel 1 [list suite_source $path]
    if {[string match */support/server.tcl $path] && [info commands suite_kill_server] eq {}} {
        if {[info exists ::env(SUITE_COLD)]} suite_cold_servers
        if {[info exists ::env(SUITE_PLAIN)]} suite_one_shard
        rename ::kill_server ::suite_kill_server
        proc ::kill_server {config} {
            if {[dict exists $config pid]} {suite_kill_server $config}
        }
        rename ::clean_persistence ::suite_clean_persistence
        proc ::clean_persistence {config} {
            if {[dict exists $config config]} {suite_clean_persistence $config}
        }
    }
    if {[string match */support/redis.tcl $path] && [info commands ::redis::suite_bulk_read] eq {}} {
        if {[info exists ::env(SUITE_COLD)]} suite_cold_clients
        foreach {read wrapped} {redis_bulk_read suite_bulk_read redis_read_line suite_read_line} {
            rename ::redis::$read ::redis::$wrapped
            proc ::redis::$read {fd} "suite_in_old_words \[$wrapped \$fd\]"
        }
    }
    if {[string match */support/redis.tcl $path] && [info exists ::env(SUITE_RESP3)]
            && [info commands suite_redis] eq {}} {
        rename ::redis ::suite_redis
        proc ::redis {args} {
            set client [suite_redis {*}$args]
            lassign $args host port is_deferred is_tls tls_options is_raw
            if {$is_raw ne {1} && ![catch {$client hello 3}] && $is_deferred eq {1}} {
                catch {$client read}
            }
            return $client
        }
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

# Each text of Redis 7.4 as an expression, and that of 7.0.
set suite_words {
    {ACL failure in script: No permissions to access a key} {The user executing the script can't access at least one of the keys mentioned in the command arguments}
    {ACL failure in script: No permissions to access a channel} {The user executing the script can't publish to the channel mentioned in the command}
    {ACL failure in script: User \S+ has no permissions to run the '\S+' command} {The user executing the script can't run this command or subcommand}
    {NOPERM No permissions to access a (key|channel)} {NOPERM this user has no permissions to access one of the \1s used as arguments}
    {NOPERM User \S+ has} {NOPERM this user has}
    {^User \S+ has no permissions} {This user has no permissions}
    {^(user \S+ .*)sanitize-payload } {\1}
}
proc suite_in_old_words {text} {
    if {[string length $text] < 1000 && [regexp {permissions|sanitize-payload } $text]} {
        foreach {new old} $::suite_words {regsub $new $text $old text}
    }
    return $text
}

# Evaluated and not sourced, so that the clients that it starts begin here too.
set suite [open tests/test_helper.tcl]
set text [read $suite]
close $suite
eval $text
