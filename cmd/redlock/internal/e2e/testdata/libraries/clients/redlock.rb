# Locks with the gem redlock in the folder of the second argument. See README.md.
$LOAD_PATH.unshift(File.join(ARGV[1], "lib"))
require "redlock"

$stdout.sync = true
locks = Redlock::Client.new([ARGV[0]], redis_timeout: 2, retry_count: 0)
lock = nil
steps = {
  "acquire" => -> { lock = locks.lock("job", 20_000) },
  "extend" => -> { locks.lock("job", 20_000, extend: lock, extend_only_if_locked: true) && locks.valid_lock?(lock) },
  "release" => -> { locks.unlock(lock) },
}
$stdin.each_line(chomp: true) do |line|
  puts !!steps.fetch(line).call
rescue StandardError => e
  puts e.message.inspect
end
