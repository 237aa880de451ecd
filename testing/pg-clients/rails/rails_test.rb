# Ruby on Rails: the database tasks and Active Record, in a copy of the application beside this file.
require "fileutils"
require "open3"
require "tmpdir"
require "minitest/autorun"

ENV["RAILS_ENV"] = "test"
APP = Dir.mktmpdir
FileUtils.cp_r("#{__dir__}/.", APP)
Minitest.after_run { FileUtils.remove_entry(APP) }

# Runs tasks, and returns the dumped schema.
def rake(*tasks)
  output, status = Open3.capture2e("rake", *tasks, "db:schema:dump", chdir: APP)
  raise "rake #{tasks.join(" ")}: #{output}" unless status.success?
  File.read("#{APP}/db/schema.rb")
end

FIRST_SCHEMA = rake("db:create", "db:migrate", "VERSION=1")
SCHEMA = rake("db:migrate")
require "#{APP}/config/environment"

class User < ActiveRecord::Base
  enum plan: %i[free paid]
  attribute :notice, :interval
  has_many :orders
  has_and_belongs_to_many :teams
  validates :email, uniqueness: { case_sensitive: false }
end

class Order < ActiveRecord::Base
  belongs_to :user, touch: true
end

class Team < ActiveRecord::Base; end

class RailsTest < Minitest::Test
  def setup
    connection.reconnect!
    connection.truncate_tables(*connection.tables)
  end

  def connection = ActiveRecord::Base.connection

  def test_the_schema_is_dumped_loaded_and_rolled_back
    [
      't.string "email", limit: 100, null: false, comment: "The login"',
      't.interval "notice", default: "P1M"',
      't.text "tags", default: [], array: true',
      'create_table "orders", id: :uuid, default: -> { "gen_random_uuid()" }',
      't.decimal "amount", precision: 12, scale: 2, null: false',
      'order: { due: :desc }, where: "(amount > (100)::numeric)"',
      't.index "lower((name)::text)", name: "unique_names", unique: true',
      'name: "index_users_on_profile", using: :gin',
      't.check_constraint "amount > (0)::numeric", name: "positive"',
      'add_foreign_key "orders", "users", on_delete: :cascade',
    ].each { |line| assert_includes SCHEMA, line }
    connection.disconnect!
    assert_equal SCHEMA, rake("db:drop", "db:create", "db:schema:load")
    assert_equal FIRST_SCHEMA, rake("db:rollback")
    refute_includes rake("db:rollback"), "create_table"
    assert_equal SCHEMA, rake("db:migrate")
  end

  def test_associations_and_types
    ann = User.create!(email: "ann@example.com", profile: { city: "Kyoto" }, tags: %w[new], avatar: "\x00\xff".b)
    ann.orders.create!([{ amount: 1.5 }, { amount: 2 }])
    ann.teams.create!(name: "Sales")
    ann.reload.update!(plan: :paid, notice: 1.day + 2.hours)
    found = User.paid.eager_load(:orders).preload(:teams).where("profile ->> 'city' = ? AND ? = ANY (tags)", "Kyoto", "new").first
    assert_equal [[1.5, 2], %w[Sales], "P1DT2H", "\x00\xff".b],
                 [found.orders.map(&:amount).sort, found.teams.map(&:name), found.notice.iso8601, found.avatar]
    assert_equal({ "ann@example.com" => 3.5 }, User.joins(:orders).group(:email).sum(:amount))
    refute User.new(email: "ANN@example.com").valid?
    assert_raises(ActiveRecord::RecordNotUnique) { Team.create!(name: "SALES") }
    assert_raises(ActiveRecord::InvalidForeignKey) { Order.update_all(user_id: 0) }
    User.delete(ann.id)
    assert_equal 0, Order.count
  end

  # Since version 7.1, a dumped schema starts with these.
  def test_the_built_in_schemas_are_loaded
    %w[kanjo kanjo_log].each { |name| connection.create_schema(name) }
    assert_raises(ActiveRecord::StatementInvalid) { connection.create_table("kanjo.mine") }
  end

  def test_upserts
    row = ->(email, plan) { { email: email, plan: plan, created_at: Time.now, updated_at: Time.now } }
    assert_equal 2, User.insert_all([row["a", 0], row["b", 0], row["b", 1]]).length
    User.upsert_all([row["b", 1], row["c", 1]], unique_by: :email)
    assert_equal [%w[a free], %w[b paid], %w[c paid]], User.order(:email).pluck(:email, :plan)
    assert_equal Team.create!(name: "Sales"), Team.create_or_find_by!(id: Team.last.id)
    connection.reset_pk_sequence!("users")
    assert_equal User.maximum(:id) + 1, User.create!(email: "d").id
  end

  def test_transactions_savepoints_and_locking
    ann = User.create!(email: "ann@example.com")
    stale = User.find(ann.id)
    ann.with_lock do
      ann.paid!
      User.transaction(requires_new: true) do
        ann.orders.create!(amount: 1)
        raise ActiveRecord::Rollback
      end
    end
    assert_equal ["paid", 0], [ann.reload.plan, Order.count]
    assert_raises(ActiveRecord::StaleObjectError) { stale.update!(tags: %w[late]) }
    User.transaction(isolation: :repeatable_read) do
      connection.create_table(:picked, temporary: true, as: User.select(:id).to_sql)
    end
    assert_equal [ann], User.joins("JOIN picked USING (id)").to_a
  end
end
