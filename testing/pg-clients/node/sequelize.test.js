// Sequelize: schema synchronisation, migrations, models and transactions.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { DataTypes, Op, Sequelize, UniqueConstraintError } from 'sequelize';

const { PGDATABASE, PGUSER, PGHOST: host, PGPORT: port } = process.env;
const db = new Sequelize(PGDATABASE, PGUSER, null, { dialect: 'postgres', host, port, logging: false });
const schema = db.getQueryInterface();
after(() => db.close());

const userColumns = (plans) => ({
  email: { type: DataTypes.STRING(100), allowNull: false, unique: true },
  plan: { type: DataTypes.ENUM(...plans), defaultValue: 'free' },
  profile: { type: DataTypes.JSONB, comment: 'Free form' },
  tags: DataTypes.ARRAY(DataTypes.TEXT),
});
const User = db.define('User', userColumns(['free', 'paid']), { indexes: [{ fields: ['plan'] }] });
const Order = db.define(
  'Order',
  {
    id: { type: DataTypes.UUID, primaryKey: true, defaultValue: DataTypes.UUIDV4 },
    amount: { type: DataTypes.DECIMAL(12, 2), allowNull: false, defaultValue: 0 },
  },
  { paranoid: true },
);
const Team = db.define('Team', { name: DataTypes.TEXT });
User.hasMany(Order, { onDelete: 'CASCADE' });
Order.belongsTo(User);
User.belongsToMany(Team, { through: 'Members' });
Team.belongsToMany(User, { through: 'Members' });

test('sync creates the schema, which is described', async () => {
  await db.authenticate();
  await db.sync();
  await db.sync({ force: true });
  assert.deepEqual((await schema.showAllTables()).sort(), ['Members', 'Orders', 'Teams', 'Users']);
  const { id, email, plan, profile } = await schema.describeTable('Users');
  assert.deepEqual([id.primaryKey, email.type, email.allowNull, profile.comment], [true, 'CHARACTER VARYING(100)', false, 'Free form']);
  assert.deepEqual([plan.special, plan.defaultValue], [['free', 'paid'], 'free']);
  const indexes = (await schema.showIndex('Users')).map(({ name, unique, fields }) => [name, unique, fields[0].attribute]);
  assert.deepEqual(indexes, [['Users_email_key', true, 'email'], ['Users_pkey', true, 'id'], ['users_plan', false, 'plan']]);
  const [reference] = await schema.getForeignKeyReferencesForTable('Orders');
  assert.deepEqual([reference.columnName, reference.referencedTableName], ['UserId', 'Users']);
});

test('associations, upserts, enums and JSON', async () => {
  const values = { email: 'ann@example.com', profile: { address: { city: 'Kyoto' } }, tags: ['new'], Orders: [{ amount: 1.5 }, { amount: 2 }] };
  const ann = await User.create(values, { include: Order });
  await ann.addTeam(await Team.create({ name: 'Sales' }));
  await User.upsert({ email: ann.email, plan: 'paid' });
  await User.bulkCreate([{ email: ann.email, tags: ['old'] }, { email: 'bob@example.com' }], { updateOnDuplicate: ['tags'] });
  await ann.Orders[0].increment('amount');
  await ann.Orders[1].destroy();
  const where = { 'profile.address.city': 'Kyoto', tags: { [Op.contains]: ['old'] }, plan: { [Op.gt]: 'free' } };
  const { count, rows } = await User.findAndCountAll({ where, include: [Order, Team], distinct: true, limit: 5 });
  assert.deepEqual([count, rows[0].Orders.map(({ amount }) => amount), rows[0].Teams[0].name], [1, ['2.50'], 'Sales']);
  assert.equal(await Order.sum('amount', { paranoid: false }), 4.5);
  await assert.rejects(User.create({ email: ann.email }), ({ fields }) => fields.email === ann.email);
});

test('findOrCreate, transactions and savepoints', async () => {
  const find = () => User.findOrCreate({ where: { email: "o'neil@example.com" }, defaults: { profile: { price: '$1' } } });
  const [[created, isNew], [found, isNewAgain]] = [await find(), await find()];
  assert.deepEqual([isNew, isNewAgain, created.id, created.plan, found.profile], [true, false, found.id, 'free', { price: '$1' }]);
  await db.transaction(async (transaction) => {
    const bob = await User.findOne({ where: { email: 'bob@example.com' }, lock: true, transaction });
    const taken = { where: { id: 999 }, defaults: { email: bob.email }, transaction };
    await assert.rejects(User.findOrCreate(taken), UniqueConstraintError);
    const savepoint = await db.transaction({ transaction });
    await bob.destroy({ transaction: savepoint });
    await savepoint.rollback();
    await found.destroy({ transaction });
  });
  assert.deepEqual((await User.findAll({ order: ['email'] })).map(({ email }) => email), ['ann@example.com', 'bob@example.com']);
});

test('sync alters the schema and keeps the rows', async () => {
  await db.sync({ alter: true });
  const { tags, ...kept } = userColumns(['free', 'trial', 'paid']);
  const Changed = db.define('User', { ...kept, age: { type: DataTypes.INTEGER, defaultValue: 18 } });
  await Changed.sync({ alter: true });
  await Changed.update({ plan: 'trial' }, { where: { plan: 'free' } });
  const users = await Changed.findAll({ order: ['plan'] });
  assert.deepEqual(users.map(({ plan, age }) => [plan, age]), [['trial', 18], ['paid', 18]]);
  assert.equal((await schema.describeTable('Users')).tags, undefined);
});

test('a migration goes up and down', async () => {
  const before = await schema.describeTable('Teams');
  await db.transaction(async (transaction) => {
    await schema.addColumn('Teams', 'size', { type: DataTypes.ENUM('small', 'large') }, { transaction });
    await schema.changeColumn('Teams', 'name', { type: DataTypes.STRING(20), allowNull: false }, { transaction });
    await schema.renameColumn('Teams', 'name', 'title', { transaction });
    await schema.addConstraint('Teams', { type: 'check', name: 'titled', fields: ['title'], where: { title: { [Op.ne]: '' } }, transaction });
  });
  assert.equal((await schema.showConstraint('Teams')).find(({ constraintName }) => constraintName === 'titled').constraintType, 'CHECK');
  await schema.removeConstraint('Teams', 'titled');
  await schema.renameColumn('Teams', 'title', 'name');
  await schema.changeColumn('Teams', 'name', { type: DataTypes.TEXT, allowNull: true });
  await schema.removeColumn('Teams', 'size');
  assert.deepEqual(await schema.describeTable('Teams'), before);
  await schema.dropAllTables();
  await schema.dropAllEnums();
  assert.deepEqual([await schema.showAllTables(), await schema.pgListEnums()], [[], []]);
});
