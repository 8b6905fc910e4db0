# Sidekiq: the file that its server requires, and the producer; see ../application.py.
require "json"
require "sidekiq"

nodes, master = ENV.fetch("NODES").split(","), ENV.fetch("MASTER")
sentinels = nodes.map { |address| %i[host port].zip(address.split(":")).to_h }
Sidekiq.redis = master.empty? ? {url: "redis://#{nodes.first}/0"} : {url: "redis://#{master}/0", sentinels: sentinels}
Redis.silence_deprecations = true # Debian's redis-rb is newer than its Sidekiq

class Square
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("JOURNAL"), "#{number}\n", mode: "a")
    Sidekiq.redis { |redis| redis.rpush("result:#{number}", number * number) }
  end
end

unless Sidekiq.server?
  $stdout.sync = true
  $stdin.each_line do |line|
    numbers = JSON.parse(line).each { |number| Square.perform_async(number) }
    results = numbers.map { |number| Sidekiq.redis { |redis| redis.blpop("result:#{number}") } }
    puts JSON.generate(results.map { |_key, result| Integer(result) })
  end
end
