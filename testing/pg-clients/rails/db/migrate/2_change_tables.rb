class ChangeTables < ActiveRecord::Migration[6.1]
  def change
    rename_table :purchases, :orders
    rename_column :orders, :total, :amount
    reversible do |direction|
      direction.up { change_column :orders, :amount, :decimal, precision: 12, scale: 2 }
      direction.down { change_column :orders, :amount, :integer }
    end
    change_column_null :orders, :amount, false, 1
    add_check_constraint :orders, "amount > 0", name: "positive"
    add_index :orders, %i[due amount], order: { due: :desc }, where: "amount > 100"
    add_index :users, :profile, using: :gin
    rename_table :groups, :teams
    rename_table :groups_users, :teams_users
    rename_column :teams_users, :group_id, :team_id
  end
end
