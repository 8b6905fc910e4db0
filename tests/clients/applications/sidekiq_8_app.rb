# Sidekiq 8 with one thread: the file that its server requires, and the producer; see ../application.py.
#
# Sidekiq has no results, so the producer looks for its job in the journal. If FETCH_CLASS is set, it
# names the file of eraft's fetch class.
require "json"
require "sidekiq"

POLL_S = 0.01
connection = {url: "redis://#{ENV.fetch("NODES").split(",").first}/0"}

Sidekiq.configure_client { |config| config.redis = connection }
Sidekiq.configure_server do |config|
  config.redis = connection
  config.concurrency = 1
  config.queues = [ENV.fetch("QUEUE")]
  if ENV["FETCH_CLASS"]
    require ENV["FETCH_CLASS"]
    config[:fetch_class] = Eraft::Fetch
    config[:scheduled_enq] = Eraft::Scheduler
  end
end

class Square
  include Sidekiq::Job
  sidekiq_options queue: ENV.fetch("QUEUE")

  def perform(number)
    File.write(ENV.fetch("JOURNAL"), "#{number}\n", mode: "a")
  end
end

def has_run?(number)
  journal = ENV.fetch("JOURNAL")
  File.exist?(journal) && File.readlines(journal).include?("#{number}\n")
end

unless Sidekiq.server?
  $stdout.sync = true
  Sidekiq.logger.level = Logger::WARN # Its log would be among the results.
  $stdin.each_line do |line|
    numbers = JSON.parse(line).each { |number| Square.perform_async(number) }
    sleep POLL_S until numbers.all? { |number| has_run?(number) }
    puts JSON.generate(numbers.map { |number| number * number })
  end
end
