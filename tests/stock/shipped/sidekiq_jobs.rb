# Sidekiq adds a job for each number that it reads, to two queues. Every tenth job waits in the schedule first.
# With ACKNOWLEDGED it only prints errors, and appends the number of each job that the server has acknowledged to that file.
class Record
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("LEDGER"), "#{number}\n", mode: "a")
  end
end

Thread.new do
  Thread.current.abort_on_exception = true
  $stdin.each_line.lazy.map(&:to_i).each do |number|
    job = Record.set(queue: number.even? ? "mail" : "reports")
    number % 10 == 9 ? job.perform_in(1, number) : job.perform_async(number)
    File.write(ENV["ACKNOWLEDGED"], "#{number}\n", mode: "a") if ENV["ACKNOWLEDGED"]
  rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError => error
    raise unless ENV["ACKNOWLEDGED"]
    Sidekiq.logger.warn("job #{number}: #{error.message}")
  end
end
