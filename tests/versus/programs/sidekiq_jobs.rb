# The protocol of applications.py, for Sidekiq. A client is a thread. It adds a job and waits until a worker has run it.
PORT, CLIENTS, TOTAL = ARGV.drop(1).map(&:to_i)
ENV["REDIS_URL"] = "redis://127.0.0.1:#{PORT}"
require "sidekiq/cli"

RUNS = Array.new(TOTAL) { Queue.new }
LATENCIES = Array.new(TOTAL)

class Mail
  include Sidekiq::Worker

  def perform(number) = RUNS[number].push(true)
end

def now_us = Process.clock_gettime(Process::CLOCK_MONOTONIC, :microsecond)

def client(numbers)
  numbers.each do |number|
    begun_us = now_us
    Mail.perform_async(number)
    RUNS[number].pop
    LATENCIES[number] = now_us - begun_us
  end
end

def run(first, stop) = Array.new(CLIENTS) { |at| Thread.new { client((first + at...stop).step(CLIENTS)) } }.each(&:join)

$stdout.sync = true
# Sidekiq 6.4 calls what redis-rb 4.8 has deprecated.
Redis.silence_deprecations = true
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: :warn)
Sidekiq::Launcher.new(Sidekiq.options.merge!(queues: ["default"], concurrency: CLIENTS)).run
$stdin.each_line do |line|
  first, stop = line.split.map(&:to_i)
  run(first, stop)
  puts LATENCIES[first...stop].join(" ")
end
abort "a job was done twice, or still waits" unless RUNS.all?(&:empty?) && Sidekiq.redis { _1.llen("queue:default") }.zero?
exit!(0)
