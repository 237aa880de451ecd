class CreateTables < ActiveRecord::Migration[6.1]
  def change
    enable_extension "pgcrypto"
    create_table :users, comment: "Customers" do |t|
      t.string :email, limit: 100, null: false, index: { unique: true }, comment: "The login"
      t.integer :plan, null: false, default: 0
      t.jsonb :profile, null: false, default: {}
      t.text :tags, array: true, default: []
      t.interval :notice, default: "P1M"
      t.binary :avatar
      t.integer :lock_version, null: false, default: 0
      t.timestamps
    end
    create_table :purchases, id: :uuid do |t|
      t.references :user, null: false, foreign_key: { on_delete: :cascade }
      t.integer :total
      t.date :due, default: -> { "CURRENT_DATE" }
    end
    create_table :groups do |t|
      t.string :name
      t.index "lower(name)", unique: true, name: "unique_names"
    end
    create_join_table :groups, :users
  end
end
