# The jobs of sidekiq_jobs.rb, with a gate. Sidekiq removes a job from its queue or schedule before it has it, so a lost reply loses
# the job with any server. It takes no job while the file GATE has content, and holds a shared lock on that file while it takes one.
require "sidekiq/fetch"
require "sidekiq/scheduled"
require_relative "sidekiq_jobs"

# The output is for errors.
Redis.silence_deprecations = true
Sidekiq.logger.level = :warn

def through_gate
  File.open(ENV.fetch("GATE")) do |gate|
    gate.flock(File::LOCK_SH)
    return yield if gate.size.zero?
  end
  sleep 0.1
  nil
end

Sidekiq::BasicFetch.prepend(Module.new { def retrieve_work = through_gate { super } })
Sidekiq::Scheduled::Enq.prepend(Module.new { def enqueue_jobs(*) = through_gate { super } })
