# Runs the tests of redis-rb, each with a time limit, and writes the results as JSON for redis_rb.py.
#
# usage: ruby redis_rb.rb REPORT [OPTIONS OF MINITEST]
require "json"
require "timeout"
require "helper"

module Recorded
  # Some tests wait for a message without a limit of their own.
  LIMIT_S = 20
  REPORT = ARGV.shift
  RESULTS = {}

  # No StandardError, so that the library does not rescue it.
  class TooSlow < Exception; end

  # Minitest calls this around a test with its set-up, and around each teardown.
  def capture_exceptions(&block)
    super { Timeout.timeout(LIMIT_S, TooSlow, "no result in #{LIMIT_S} s", &block) }
  end

  def run
    result = super
    RESULTS["#{self.class}##{name}"] = failure && failure.message.dup.force_encoding("UTF-8").scrub unless skipped?
    result
  end
end

# This test publishes twice on one connection without waiting for the reply to SUBSCRIBE on another, so its result depends on which
# arrives first. Here each PUBLISH waits for that reply. The test's assertions are unchanged.
module AwaitsSubscriptions
  def test_subscribe_from_another_thread
    events_before, events = [1, 3], -> { @events.size }
    redis.define_singleton_method(:publish) do |*arguments|
      count = events_before.shift
      Thread.pass until events.call >= count
      super(*arguments)
    end
    super
  end
end

Minitest::Test.prepend(Recorded)
Minitest.after_run { File.write(Recorded::REPORT, JSON.generate(Recorded::RESULTS)) }
Dir["./test/{redis,distributed}/*_test.rb"].sort.each { |file| require file }
TestPublishSubscribe.prepend(AwaitsSubscriptions)
